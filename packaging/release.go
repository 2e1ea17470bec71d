package main

import (
	"context"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// release describes the release being packaged.
type release struct {
	root       string // directory of the source
	work       string // temporary directory
	setVersion string
	prebuilt   string // path of a prebuilt program to package, if any

	version  string // such as 0.8.0
	revision string // the commit, or "" if unknown
	time     time.Time
	programs []program
	own      program // the program built for this machine
	// toolSources lists the source of each tool in the images built so far, as NAME=VERSION.
	toolSources []string
}

// program is mirrormq built for one platform.
type program struct {
	system, processor string // as GOOS and GOARCH
	path              string
	info              *buildinfo.BuildInfo
}

// build builds the program for all platforms, and asks the built program for its version.
func (r *release) build(ctx context.Context, platforms []string) (err error) {
	if r.time, err = sourceTime(); err != nil {
		return err
	}
	for _, platform := range platforms {
		system, processor, ok := strings.Cut(platform, "/")
		if !ok {
			return fmt.Errorf("invalid platform %q: want a form such as linux/amd64", platform)
		}
		p, err := r.compile(ctx, system, processor)
		if err != nil {
			return err
		}
		r.programs = append(r.programs, p)
	}
	if r.own, err = r.compile(ctx, runtime.GOOS, runtime.GOARCH); err != nil { // Reuses the binary if it was built above.
		return err
	}
	text, err := exec.CommandContext(ctx, r.own.path, "version", "--json").Output()
	if err != nil {
		return fmt.Errorf("%s version: %w", r.own.path, err)
	}
	var says struct{ Version, Revision string }
	if err := json.Unmarshal(text, &says); err != nil {
		return fmt.Errorf("%s version: %w", r.own.path, err)
	}
	r.version, r.revision = says.Version, says.Revision
	return nil
}

func (r *release) compile(ctx context.Context, system, processor string) (program, error) {
	p := program{system: system, processor: processor, path: filepath.Join(r.work, system+"-"+processor, "mirrormq")}
	if r.prebuilt != "" {
		if system != runtime.GOOS || processor != runtime.GOARCH {
			return p, fmt.Errorf("-binary is for this machine's platform, not for %s/%s", system, processor)
		}
		p.path = r.prebuilt
	} else if _, err := os.Stat(p.path); err != nil {
		flags := "-s -w"
		if r.setVersion != "" {
			flags += " -X main.version=" + r.setVersion
		}
		build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-tags=urfave_cli_no_docs", "-buildvcs=auto", "-ldflags", flags, "-o", p.path, ".")
		build.Dir, build.Stdout, build.Stderr = r.root, os.Stderr, os.Stderr
		build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+processor, "GOWORK=off")
		if err := build.Run(); err != nil {
			return p, fmt.Errorf("build for %s/%s: %w", system, processor, err)
		}
	}
	var err error
	p.info, err = buildinfo.ReadFile(p.path)
	return p, err
}

// sourceTime returns SOURCE_DATE_EPOCH, which becomes the modification time of all packaged files.
func sourceTime() (time.Time, error) {
	seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("set SOURCE_DATE_EPOCH to the time of the source, in seconds, as make does: %w", err)
	}
	return time.Unix(seconds, 0).UTC(), nil
}

// source returns the path of a file in the source tree.
func (r *release) source(name string) string { return filepath.Join(r.root, filepath.FromSlash(name)) }

// name returns the file name for a platform, without an extension.
func (r *release) name(p program) string {
	return fileName("mirrormq_" + r.version + "_" + p.system + "_" + p.processor)
}
