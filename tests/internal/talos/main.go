// Command talos checks files with Talos's own validators. It is a separate module, so that SerialSpan does not
// depend on them.
//
//	talos extension FOLDER   an unpacked system extension, with its services
//	talos patch FILE         a patch of the machine configuration
//	talos environment FILE…  the extension's environment after these patches, applied one by one
package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/blang/semver/v4"
	"github.com/siderolabs/talos/pkg/machinery/config"
	"github.com/siderolabs/talos/pkg/machinery/config/configpatcher"
	"github.com/siderolabs/talos/pkg/machinery/config/generate"
	"github.com/siderolabs/talos/pkg/machinery/config/machine"
	"github.com/siderolabs/talos/pkg/machinery/constants"
	"github.com/siderolabs/talos/pkg/machinery/extensions"
	"github.com/siderolabs/talos/pkg/machinery/extensions/services"
	"go.yaml.in/yaml/v4"
)

// versions lists the Talos versions that the manual covers.
var versions = []*config.VersionContract{config.TalosVersion1_13, config.TalosVersion1_14}

func main() {
	log.SetFlags(0)
	if len(os.Args) > 2 && os.Args[1] == "environment" {
		if err := printEnvironment(os.Args[2:]); err != nil {
			log.Fatal(err)
		}
		return
	}
	checks := map[string]func(string) error{"extension": checkExtension, "patch": checkPatch}
	if len(os.Args) != 3 || checks[os.Args[1]] == nil {
		log.Fatal("usage: talos extension FOLDER | talos patch FILE | talos environment FILE…")
	}
	if err := checks[os.Args[1]](os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

// checkExtension validates an extension, and prints its name and version.
func checkExtension(dir string) error {
	extension, err := extensions.Load(dir)
	if err != nil {
		return err
	}
	for _, v := range versions {
		version := semver.Version{Major: uint64(v.Major), Minor: uint64(v.Minor)}
		if err := extension.Validate(extensions.WithValidateConstraints(), extensions.WithValidateContents(), extensions.WithTalosVersion(&version)); err != nil {
			return err
		}
	}

	about := extension.Manifest.Metadata
	file, err := os.Open(filepath.Join(extension.RootfsPath(), constants.ExtensionServiceConfigPath, about.Name+".yaml"))
	if err != nil {
		return err
	}
	defer file.Close()
	var spec services.Spec
	decoder := yaml.NewDecoder(file)
	decoder.KnownFields(true)
	if err := errors.Join(decoder.Decode(&spec), spec.Validate()); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(extension.RootfsPath(), constants.ExtensionServiceRootfsPath, spec.Name, spec.Container.Entrypoint)); err != nil {
		return err
	}

	fmt.Println(about.Name, about.Version)
	return nil
}

// checkPatch applies a patch to the configuration that each version generates. It prints the versions
// for which the result is valid, and fails if there is none.
func checkPatch(file string) error {
	patches, err := configpatcher.LoadPatches([]string{"@" + file})
	if err != nil {
		return err
	}
	var refusals []error
	for _, version := range versions {
		if _, err := apply(version, patches); err != nil {
			refusals = append(refusals, fmt.Errorf("%s: %w", version, err))
		} else {
			fmt.Println(version)
		}
	}
	if len(refusals) < len(versions) {
		return nil
	}
	return errors.Join(refusals...)
}

// printEnvironment applies the patches for each Talos version, and prints the resulting environment of the
// extension services on one line.
func printEnvironment(files []string) error {
	var patches []configpatcher.Patch
	for _, file := range files {
		loaded, err := configpatcher.LoadPatches([]string{"@" + file})
		if err != nil {
			return err
		}
		patches = append(patches, loaded...)
	}

	for _, version := range versions {
		patched, err := apply(version, patches)
		if err != nil {
			return fmt.Errorf("%s: %w", version, err)
		}
		var variables []string
		for _, service := range patched.ExtensionServiceConfigs() {
			variables = append(variables, service.Environment()...)
		}
		fmt.Println(strings.Join(variables, " "))
	}
	return nil
}

// apply returns the validated result of patching the configuration that a version generates.
func apply(version *config.VersionContract, patches []configpatcher.Patch) (config.Provider, error) {
	input, err := generate.NewInput("home", "https://192.0.2.1:6443", constants.DefaultKubernetesVersion,
		generate.WithVersionContract(version), generate.WithInstallDisk("/dev/sda"), generate.WithClusterDiscovery(true))
	if err != nil {
		return nil, err
	}
	generated, err := input.Config(machine.TypeControlPlane)
	if err != nil {
		return nil, err
	}

	output, err := configpatcher.Apply(configpatcher.WithConfig(generated), patches)
	if err != nil {
		return nil, err
	}
	patched, err := output.Config()
	if err != nil {
		return nil, err
	}

	_, err = patched.ValidateAsClient(metal{})
	return patched, err
}

// metal is the validation mode for Talos on bare metal.
type metal struct{}

func (metal) String() string        { return "metal" }
func (metal) RequiresInstall() bool { return true }
func (metal) InContainer() bool     { return false }
