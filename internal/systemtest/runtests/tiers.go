package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

const module = "github.com/mirrormq/mirrormq/"

// A test can get a whole broker from two packages: broker runs one in the test's process, and
// systemtest names the built program.
var wholeBroker = []string{module + "broker", module + "internal/systemtest"}

// tour is the one package of the quick tier that starts whole brokers.
const tour = module + "internal/systemtest/tour"

// program is the test program of a package.
type program struct {
	path     string
	links    []string // the packages that it is made of
	excepted bool     // another command runs it
}

// isQuick reports whether a program belongs to the quick tier. Linking a whole broker takes twenty times
// as long as linking a small program, and its tests wait for elections.
func (p program) isQuick() bool {
	return p.path == tour || !slices.ContainsFunc(p.links, func(linked string) bool { return slices.Contains(wholeBroker, linked) })
}

// choose returns the packages of a tier.
func choose(programs []program, all bool) (paths []string) {
	for _, p := range programs {
		if !p.excepted && (all || p.isQuick()) {
			paths = append(paths, p.path)
		}
	}
	return paths
}

// listPrograms returns the test programs below the current directory, in the order in which they should start.
func listPrograms(goTool string, first, except []string) ([]program, error) {
	lines, err := goList(goTool, []string{"./..."}, "-test", "-f", `{{.ImportPath}} {{join .Deps " "}}`)
	if err != nil {
		return nil, err
	}
	if first, err = goList(goTool, first, "-find"); err != nil {
		return nil, err
	}
	if except, err = goList(goTool, except, "-find"); err != nil {
		return nil, err
	}
	var programs []program
	for _, line := range lines {
		words := strings.Fields(line)
		if path, isProgram := strings.CutSuffix(words[0], ".test"); isProgram {
			programs = append(programs, program{path: path, links: words[1:], excepted: slices.Contains(except, path)})
		}
	}
	rank := func(p program) int {
		if i := slices.Index(first, p.path); i >= 0 {
			return i
		}
		return len(first)
	}
	slices.SortStableFunc(programs, func(a, b program) int { return rank(a) - rank(b) })
	return programs, nil
}

// goList returns the lines that `go list` prints for the patterns.
func goList(goTool string, patterns []string, flags ...string) ([]string, error) {
	if len(patterns) == 0 {
		return nil, nil
	}
	list := exec.Command(goTool, slices.Concat([]string{"list"}, flags, patterns)...)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list %s: %w", strings.Join(patterns, " "), err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), nil
}
