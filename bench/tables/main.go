// Command tables writes every figure of the page "Benchmarks", its two pictures and the README's headline, from the
// results of one run. With -measure it makes that run first. `make benchmarks` and `make benchmark-page` call it in
// the root of the repository.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// resultsDirectory has the files of each measurement.
const resultsDirectory = "dist/benchmarks"

func main() {
	build := flag.String("measure", "", "measure ./mirrormq first, and call it `BUILD` on the page")
	short := flag.Bool("short", false, "play one round, and leave out the variations")
	only := flag.String("only", "", "repeat only the measurements with these `NAMES`, and keep the other results")
	flag.Parse()
	var err error
	if *build != "" {
		err = measureAll(context.Background(), *build, *short, strings.Fields(*only))
	}
	if err == nil {
		err = writePages(".")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "tables:", err)
		os.Exit(1)
	}
}

// measureAll goes on after a failure, so that only the failed measurements need a second run.
func measureAll(ctx context.Context, build string, short bool, only []string) error {
	if err := launch.Installed(launch.RabbitMQ{}); err != nil {
		return err
	}
	for _, name := range only {
		if !slices.ContainsFunc(measurements, func(m measurement) bool { return m.name == name }) {
			return fmt.Errorf("no measurement is called %q: bench/tables/plan.go lists them", name)
		}
	}
	if len(only) == 0 {
		if err := os.RemoveAll(resultsDirectory); err != nil {
			return err
		}
	}
	var failures error
	for _, m := range measurements {
		chosen := !short || !m.isVariation
		if len(only) > 0 {
			chosen = slices.Contains(only, m.name)
		}
		if !chosen {
			continue
		}
		if err := measure(ctx, m, build, short); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w; add RUN=%[1]s to repeat it", m.name, err))
		}
	}
	return failures
}

func measure(ctx context.Context, m measurement, build string, short bool) error {
	file := m.file(".", historyFile)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.RemoveAll(file)); err != nil {
		return err
	}
	words := m.command(build, short)
	fmt.Printf("\n== %s: %s\n", m.name, strings.Join(words, " "))
	command := exec.CommandContext(ctx, words[0], words[1:]...)
	command.Stdout, command.Stderr = os.Stdout, os.Stderr
	var output bytes.Buffer
	if m.name == quorums {
		command.Stdout = io.MultiWriter(os.Stdout, &output)
	}
	if err := command.Run(); err != nil {
		return errors.Join(err, os.RemoveAll(file)) // The figures of a failed run must not reach the page.
	}
	if m.name == quorums { // That command prints its table, and doesn't know the build.
		history, err := json.Marshal(report.History{Commit: build})
		return errors.Join(err, os.WriteFile(m.file(".", tableFile), output.Bytes(), 0o644), os.WriteFile(file, history, 0o644))
	}
	_, err := os.Stat(file) // A command that this machine can't run says so, and succeeds.
	return err
}
