// Package kube runs a Kubernetes cluster on hosts of package lab. One host runs the control plane, and each node
// runs Debian with containerd and a kubelet. All programs except Helm and runc are built once from their Go
// modules (programs/go.mod), and kept in the user's cache. No images are downloaded.
//
//	control   etcd, kube-apiserver, kube-controller-manager, kube-scheduler   10.91.N.2, 10.96.0.1
//	node      systemd, containerd, kubelet, kube-proxy; its pods              10.91.N.2, 10.244.N.0/24
//
// CoreDNS runs on the control plane's host. On each node, kube-proxy implements Services, and
// kube-network-policies enforces NetworkPolicies.
package kube
