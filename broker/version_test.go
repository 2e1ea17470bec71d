package broker

import (
	"runtime/debug"
	"testing"
)

func TestVersionComesFromBuildInfo(t *testing.T) {
	const commit = "86c43418ed5ea9bd4a99126e4c8938e490ab0b69"
	checkout := func(version, modified string) debug.BuildInfo {
		return debug.BuildInfo{
			Main:     debug.Module{Path: modulePath, Version: version},
			Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: commit}, {Key: "vcs.modified", Value: modified}},
		}
	}
	installed := func(version string) debug.BuildInfo {
		return debug.BuildInfo{Main: debug.Module{Path: modulePath, Version: version}}
	}
	// A program that embeds a broker has its own version and commit.
	within := func(m debug.Module) debug.BuildInfo {
		info := checkout("v7.0.0", "true")
		info.Main.Path, info.Deps = "example.com/shop", []*debug.Module{{Path: "example.com/other", Version: "v3.0.0"}, &m}
		return info
	}
	for name, c := range map[string]struct {
		info              debug.BuildInfo
		version, revision string
	}{
		"a release":                          {installed("v0.2.0"), "0.2.0", ""},
		"a release candidate":                {installed("v0.2.0-rc.1"), "0.2.0-rc.1", ""},
		"a commit installed by go install":   {installed("v0.2.1-0.20261220101636-86c43418ed5e"), Version + "+86c43418ed5e", "86c43418ed5e"},
		"a checkout of a release":            {checkout("v0.2.0", "false"), "0.2.0", "86c43418ed5e"},
		"a checkout":                         {checkout("v0.0.0-20261220101636-86c43418ed5e", "false"), Version + "+86c43418ed5e", "86c43418ed5e"},
		"a changed checkout":                 {checkout("v0.0.0-20261220101636-86c43418ed5e+dirty", "true"), Version + "+86c43418ed5e.dirty", "86c43418ed5e"},
		"a changed checkout of a release":    {checkout("v0.2.0+dirty", "true"), Version + "+86c43418ed5e.dirty", "86c43418ed5e"},
		"a build without its repository":     {installed("(devel)"), Version, ""},
		"a program that embeds a release":    {within(debug.Module{Path: modulePath, Version: "v0.2.0"}), "0.2.0", ""},
		"a program that embeds a commit":     {within(debug.Module{Path: modulePath, Version: "v0.0.0-20261220101636-86c43418ed5e"}), Version + "+86c43418ed5e", "86c43418ed5e"},
		"a program with a local replacement": {within(debug.Module{Path: modulePath, Version: "v0.2.0", Replace: &debug.Module{Path: "../mirrormq"}}), Version, ""},
		"a program that embeds a fork":       {within(debug.Module{Path: modulePath, Version: "v0.1.0", Replace: &debug.Module{Path: "example.com/fork", Version: "v0.2.1"}}), "0.2.1", ""},
	} {
		if version, revision := buildVersion(&c.info, true); version != c.version || revision != c.revision {
			t.Errorf("%s: got version %q and revision %q, want %q and %q", name, version, revision, c.version, c.revision)
		}
	}
	if version, revision := buildVersion(nil, false); version != Version || revision != "" {
		t.Errorf("without build info: got %q and %q, want Version and no revision", version, revision)
	}
}

// Version must stay a constant, because programs written for version 0.1.0 use it in constant
// expressions.
const _ = "mirrormq " + Version
