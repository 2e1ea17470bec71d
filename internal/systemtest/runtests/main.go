// This command is `make test`. It chooses the packages, runs `go test` on them, and prints a line for
// each package when it ends:
//
//	go run ./internal/systemtest/runtests [-all] [-first PACKAGES] [-except PACKAGES] go test FLAG…
//
// Without -all it runs the quick tier, with Go's flag -short. tiers.go says which packages that has.
package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// longestSilence is the time after which the command says what it is waiting for.
const longestSilence = 15 * time.Second

func main() {
	all := flag.Bool("all", false, "also run the tests of whole brokers, and the long repetitions")
	first := flag.String("first", "", "the packages that start first, because they take longest")
	except := flag.String("except", "", "the packages that other commands run")
	flag.Parse()
	if flag.NArg() < 2 {
		fmt.Fprintln(os.Stderr, "usage: runtests [-all] [-first PACKAGES] [-except PACKAGES] go test FLAG…")
		os.Exit(2)
	}
	if err := run(os.Stdout, flag.Args(), *all, strings.Fields(*first), strings.Fields(*except)); err != nil {
		fmt.Fprintln(os.Stderr, "FAILED:", err)
		os.Exit(1)
	}
}

// run runs a tier with the given command, which is `go test` with its flags.
func run(out io.Writer, command []string, all bool, first, except []string) error {
	programs, err := listPrograms(command[0], first, except)
	if err != nil {
		return err
	}
	chosen := choose(programs, all)
	command = append(slices.Clone(command), "-json")
	if !all {
		command = append(command, "-short")
	}
	fmt.Fprintf(out, "Compiling and running the tests of %d packages.\n", len(chosen))
	tests := exec.Command(command[0], append(command[1:], chosen...)...)
	tests.Stderr = os.Stderr
	events, err := tests.StdoutPipe()
	if err != nil {
		return err
	}
	if err := tests.Start(); err != nil {
		return err
	}
	p := newProgress(out, len(chosen))
	p.follow(events, longestSilence)
	ended := tests.Wait()
	verdict := p.summarize()
	if !all {
		fmt.Fprintf(out, "%d more packages need whole brokers, or check the source. To run them:\n", len(programs)-len(chosen))
		fmt.Fprintln(out, "  make test PLAY=all   also the tests of whole brokers, and the long repetitions")
		fmt.Fprintln(out, "  .ci/run              all that a change must pass")
	}
	return cmp.Or(verdict, ended)
}
