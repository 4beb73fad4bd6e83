package main

import (
	"debug/buildinfo"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/CycloneDX/cyclonedx-go"
)

// parts writes a CycloneDX SBOM: the list of all Go modules in the programs. It reads the list from the
// programs themselves.
func (r *release) parts(programs []program) error {
	modules := map[string]cyclonedx.Component{}
	var paths []string
	for _, p := range programs {
		paths = append(paths, p.all()...)
	}
	for _, path := range paths {
		info, err := buildinfo.ReadFile(path)
		if err != nil {
			return err
		}
		goes := strings.TrimPrefix(info.GoVersion, "go")
		modules["std"] = module("std", goes, "")
		for _, m := range info.Deps {
			if m.Replace != nil || m.Version == "" {
				continue // the product itself
			}
			modules[m.Path] = module(m.Path, m.Version, m.Sum)
		}
	}
	components := slices.SortedFunc(maps.Values(modules), func(a, b cyclonedx.Component) int { return strings.Compare(a.BOMRef, b.BOMRef) })
	product := module("github.com/serialspan/serialspan", r.version, "")
	product.Type = cyclonedx.ComponentTypeApplication
	bom := cyclonedx.NewBOM()
	bom.Metadata = &cyclonedx.Metadata{Timestamp: r.date.Format("2006-01-02T15:04:05Z07:00"), Component: &product}
	bom.Components = &components
	out, err := os.Create(r.path("sbom.cdx.json"))
	if err != nil {
		return err
	}
	defer out.Close()
	if err := cyclonedx.NewBOMEncoder(out, cyclonedx.BOMFileFormatJSON).SetPretty(true).Encode(bom); err != nil {
		return err
	}
	return out.Close()
}

// module describes a Go module; sum is as in go.sum, "h1:" and base64.
func module(path, version, sum string) cyclonedx.Component {
	url := "pkg:golang/" + path + "@" + version
	c := cyclonedx.Component{BOMRef: url, PackageURL: url, Type: cyclonedx.ComponentTypeLibrary, Name: path, Version: version}
	if hash, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(sum, "h1:")); err == nil && len(hash) > 0 {
		c.Hashes = &[]cyclonedx.Hash{{Algorithm: cyclonedx.HashAlgoSHA256, Value: hex.EncodeToString(hash)}}
	}
	return c
}
