package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/CycloneDX/cyclonedx-go"
)

// sboms writes a CycloneDX file for each platform, listing the modules that the program was built
// from.
func sboms(r *release, out string) (names []string, err error) {
	page, err := r.pageParts()
	if err != nil {
		return nil, err
	}
	for _, p := range r.programs {
		made, err := saveSBOM(out, r.name(p), r.contents(p, page))
		if err != nil {
			return nil, err
		}
		names = append(names, made...)
	}
	return names, nil
}

func saveSBOM(out, name string, list *cyclonedx.BOM) ([]string, error) {
	return save(out, name+".cdx.json", func(w io.Writer) error {
		return cyclonedx.NewBOMEncoder(w, cyclonedx.BOMFileFormatJSON).SetPretty(true).Encode(list)
	})
}

// pageParts returns the npm packages that are bundled in the operators' web page.
func (r *release) pageParts() (parts []cyclonedx.Component, err error) {
	const path = "broker/internal/api/page/web/package.json"
	text, err := os.ReadFile(r.source(path))
	if err != nil {
		return nil, err
	}
	var list struct{ Dependencies map[string]string }
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, name := range slices.Sorted(maps.Keys(list.Dependencies)) {
		version := list.Dependencies[name]
		at := "pkg:npm/" + name + "@" + url.QueryEscape(version)
		parts = append(parts, cyclonedx.Component{Type: cyclonedx.ComponentTypeLibrary, Name: name, Version: version, BOMRef: at, PackageURL: at})
	}
	return parts, nil
}

func (r *release) contents(p program, more []cyclonedx.Component) *cyclonedx.BOM {
	list := cyclonedx.NewBOM()
	own := &cyclonedx.Component{
		Type: cyclonedx.ComponentTypeApplication, Name: "mirrormq", Version: r.version,
		BOMRef: golangURL(p.info.Main.Path, "v"+r.version), PackageURL: golangURL(p.info.Main.Path, "v"+r.version),
		Licenses: &cyclonedx.Licenses{{License: &cyclonedx.License{ID: license}}},
	}
	list.Metadata = &cyclonedx.Metadata{Timestamp: r.time.Format(time.RFC3339), Component: own}
	// List the standard library too: it can have vulnerabilities.
	parts := []cyclonedx.Component{module("std", p.info.GoVersion, "")}
	for _, m := range p.info.Deps {
		if m.Replace != nil {
			m = m.Replace
		}
		parts = append(parts, module(m.Path, m.Version, m.Sum))
	}
	parts = append(parts, more...)
	var needs []string
	for _, part := range parts {
		needs = append(needs, part.BOMRef)
	}
	list.Components = &parts
	list.Dependencies = &[]cyclonedx.Dependency{{Ref: own.BOMRef, Dependencies: &needs}}
	return list
}

// module returns the component for a Go module, with its checksum from go.sum.
func module(path, version, sum string) cyclonedx.Component {
	c := cyclonedx.Component{
		Type: cyclonedx.ComponentTypeLibrary, Name: path, Version: version,
		BOMRef: golangURL(path, version), PackageURL: golangURL(path, version),
	}
	if sum != "" {
		c.Properties = &[]cyclonedx.Property{{Name: "go.sum", Value: sum}}
	}
	return c
}

// golangURL returns a module's package URL. It escapes a + in the version.
func golangURL(path, version string) string {
	return "pkg:golang/" + path + "@" + url.QueryEscape(version)
}
