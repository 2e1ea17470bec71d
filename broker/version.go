package broker

import (
	"runtime/debug"
	"strings"

	"golang.org/x/mod/module"
)

// Version is the version of this source code. BuildVersion adds the tag or commit that was built.
const Version = "0.8.0-dev"

// modulePath is the module path in go.mod.
const modulePath = "github.com/mirrormq/mirrormq"

// BuildVersion is the version that clients, the HTTP API and metrics see. It is either a release's
// tag, or Version followed by the commit, as in 0.8.0-dev+86c43418ed5e. The suffix ".dirty" marks a
// build with uncommitted changes. A program that embeds a broker may set BuildVersion before the
// first broker starts.
//
// Revision is the commit that was built, or "" if the build doesn't record it.
var BuildVersion, Revision = buildVersion(debug.ReadBuildInfo())

// buildVersion extracts MirrorMQ's version from a program's build info. If the program only embeds
// a broker, the program's commit belongs to another repository and is ignored.
func buildVersion(info *debug.BuildInfo, known bool) (version, revision string) {
	if !known {
		return Version, ""
	}
	built, dirty := &info.Main, false
	if built.Path == modulePath {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				revision = s.Value[:min(12, len(s.Value))]
			case "vcs.modified":
				dirty = s.Value == "true"
			}
		}
	} else {
		built = dependency(info.Deps)
	}
	version = Version
	switch tag, _, _ := strings.Cut(built.Version, "+"); {
	case module.IsPseudoVersion(built.Version):
		if revision == "" {
			revision, _ = module.PseudoVersionRev(built.Version)
		}
	case strings.HasPrefix(tag, "v") && !dirty:
		return tag[1:], revision
	}
	if revision != "" {
		version += "+" + revision
	}
	if dirty {
		version += ".dirty"
	}
	return version, revision
}

// dependency returns the MirrorMQ module among a program's dependencies. If go.mod replaces that
// module, dependency returns the replacement.
func dependency(all []*debug.Module) *debug.Module {
	for _, m := range all {
		if m.Path != modulePath {
			continue
		}
		if m.Replace != nil {
			return m.Replace
		}
		return m
	}
	return &debug.Module{}
}
