package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	rpmutils "github.com/sassoftware/go-rpmutils"
)

// packStandIn packages a script in place of the program, and returns the names of the files.
func packStandIn(t *testing.T, version, out string) (names []string) {
	t.Helper()
	info, _ := debug.ReadBuildInfo()
	p := program{system: "linux", processor: "amd64", path: filepath.Join(t.TempDir(), "mirrormq"), info: info}
	must(t, os.WriteFile(p.path, []byte("#!/bin/sh\n"), 0o755))
	r := &release{root: "..", work: t.TempDir(), version: version, time: time.Unix(1700000000, 0), programs: []program{p}, own: p}
	for _, kind := range []string{"archives", "deb", "rpm", "image", "sbom"} {
		made, err := makers[kind](r, out)
		must(t, err)
		names = append(names, made...)
	}
	return names
}

func TestGitHubRenamesNoFile(t *testing.T) {
	out := t.TempDir()
	names := packStandIn(t, "0.6.0-rc.1+abc", out)
	want := []string{
		"mirrormq_0.6.0-rc.1-abc_linux_amd64.tar.gz",
		"mirrormq_0.6.0-rc.1-abc_amd64.deb",
		"mirrormq-0.6.0-rc.1-abc-1.x86_64.rpm",
		"mirrormq_0.6.0-rc.1-abc_image.tar",
		"mirrormq_0.6.0-rc.1-abc_linux_amd64.cdx.json",
	}
	if !slices.Equal(names, want) {
		t.Fatalf("the files are called %q, want %q", names, want)
	}
	must(t, writeSums(out, names)) // This reads each file by its name.

	// The ~ makes both package managers sort a candidate before its release.
	const inside = "0.6.0~rc.1+abc"
	rpm, err := os.Open(filepath.Join(out, want[2]))
	must(t, err)
	defer rpm.Close()
	header, err := rpmutils.ReadHeader(rpm)
	must(t, err)
	if got, err := header.GetString(rpmutils.VERSION); got != inside {
		t.Errorf("the .rpm has the version %q (error %v), want %q", got, err, inside)
	}
	needs(t, "dpkg-deb")
	if got, err := output(out, "dpkg-deb", "--field", want[1], "Version"); strings.TrimSpace(got) != inside {
		t.Errorf("the .deb has the version %q (error %v), want %q", got, err, inside)
	}
}

// needs skips a test if a program is missing. It reports the skip.
func needs(t *testing.T, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		must(t, skip("..", t.Name()+" needs "+program))
		t.SkipNow()
	}
}
