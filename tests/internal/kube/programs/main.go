// Command programs is a Kubernetes in one program: etcd, the control plane, the kubelet,
// kube-proxy, CoreDNS and kubectl, by the name that it is called by. That is a third
// of the size of them all.
//
// It is a module of its own, so that these libraries are none of SerialSpan's. Its tools
// are what a node needs beside it. Debian and conda-forge have none of these programs in a
// version that this Kubernetes works with.
//
// Libraries that cmd/serialspan-kube uses too have the same versions in both modules. Then
// client-go is compiled once, which saves minutes on a fresh machine.
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/coredns/coredns/coremain"
	_ "github.com/coredns/coredns/plugin/errors"
	_ "github.com/coredns/coredns/plugin/kubernetes"
	_ "github.com/coredns/coredns/plugin/ready"
	"github.com/spf13/cobra"
	"go.etcd.io/etcd/server/v3/etcdmain"
	"k8s.io/component-base/cli"
	kubectl "k8s.io/kubectl/pkg/cmd"
	apiserver "k8s.io/kubernetes/cmd/kube-apiserver/app"
	controllers "k8s.io/kubernetes/cmd/kube-controller-manager/app"
	proxy "k8s.io/kubernetes/cmd/kube-proxy/app"
	scheduler "k8s.io/kubernetes/cmd/kube-scheduler/app"
	kubelet "k8s.io/kubernetes/cmd/kubelet/app"
)

func main() {
	name := filepath.Base(os.Args[0])
	switch name {
	case "etcd":
		etcdmain.Main(os.Args)
		return
	case "coredns":
		coremain.Run()
		return
	}
	commands := map[string]func() (*cobra.Command, error){
		"kube-apiserver":          func() (*cobra.Command, error) { return apiserver.NewAPIServerCommand(), nil },
		"kube-controller-manager": func() (*cobra.Command, error) { return controllers.NewControllerManagerCommand(), nil },
		"kube-proxy":              func() (*cobra.Command, error) { return proxy.NewProxyCommand(), nil },
		"kube-scheduler":          func() (*cobra.Command, error) { return scheduler.NewSchedulerCommand(), nil },
		"kubelet":                 func() (*cobra.Command, error) { return kubelet.NewKubeletCommand(context.Background()), nil },
		"kubectl":                 func() (*cobra.Command, error) { return kubectl.NewDefaultKubectlCommand(), nil },
		"kube-network-policies": func() (*cobra.Command, error) {
			return &cobra.Command{RunE: func(c *cobra.Command, _ []string) error { return enforcePolicies(c.Context()) }}, nil
		},
	}
	create := commands[name]
	if create == nil {
		fmt.Fprintf(os.Stderr, "%s is no program of Kubernetes\n", name)
		os.Exit(2)
	}
	command, err := create()
	if err != nil {
		fmt.Fprintf(os.Stderr, "start %s: %v\n", name, err)
		os.Exit(1)
	}
	os.Exit(cli.Run(command))
}
