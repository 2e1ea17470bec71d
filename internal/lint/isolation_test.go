package lint

import (
	"go/ast"
	"go/token"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	isolatePackage = "internal/testsupport/isolate"
	placesPackage  = "internal/host/places"
)

// machineReaders lists the names through which code, or a process that it starts, reads the machine's
// settings. A * stands for every name of a package.
var machineReaders = map[string][]string{
	"os":                         {"Getenv", "LookupEnv", "Environ", "ExpandEnv", "UserHomeDir", "UserConfigDir", "UserCacheDir"},
	"os/exec":                    {"Command", "CommandContext"},
	"net/http":                   {"ProxyFromEnvironment", "DefaultClient", "DefaultTransport", "Get", "Post"},
	"time":                       {"Local"},
	module + "/" + placesPackage: {"*"},
}

// unit is a package without its tests, or the tests of a package.
type unit struct {
	room string
	test bool
}

// usage describes what the files of a unit use.
type usage struct {
	imports []string // packages of this module
	reads   string   // the position of one use of machineReaders, or ""
}

func usages(all []source) map[unit]usage {
	units := map[unit]usage{}
	for _, s := range all {
		u, imports := units[unit{s.room, s.test}], importNames(s)
		for _, spec := range s.file.Imports {
			if room, own := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module+"/"); own {
				u.imports = append(u.imports, room)
			}
		}
		for node := range ast.Preorder(s.file) {
			if selector, is := node.(*ast.SelectorExpr); is && readsMachine(imports, selector) {
				u.reads = s.position(node)
			}
		}
		units[unit{s.room, s.test}] = u
	}
	return units
}

func readsMachine(imports map[string]string, selector *ast.SelectorExpr) bool {
	identifier, is := selector.X.(*ast.Ident)
	if !is {
		return false
	}
	names := machineReaders[imports[identifier.Name]]
	return slices.Contains(names, selector.Sel.Name) || slices.Contains(names, "*")
}

// linked returns the units in the test program of a package.
func linked(units map[unit]usage, room string) []unit {
	found := []unit{{room, true}, {room, false}}
	for i := 0; i < len(found); i++ {
		for _, imported := range units[found[i]].imports {
			if next := (unit{imported, false}); !slices.Contains(found, next) {
				found = append(found, next)
			}
		}
	}
	return found
}

// unisolated maps each package whose tests could read the machine's settings to the code that reads them.
func unisolated(units map[unit]usage) map[string]string {
	found := map[string]string{}
	for tests := range units {
		if !tests.test {
			continue
		}
		program := linked(units, tests.room)
		reader := slices.IndexFunc(program, func(u unit) bool { return units[u].reads != "" })
		if reader >= 0 && !slices.Contains(program, unit{isolatePackage, false}) {
			found[tests.room] = units[program[reader]].reads
		}
	}
	return found
}

func TestTestsAreIsolatedFromTheMachine(t *testing.T) {
	units := usages(sources(t))
	for u := range units {
		if u.test && within(u.room, "broker", "cli") && slices.Contains(linked(units, u.room), unit{"internal/systemtest", false}) {
			t.Errorf("the tests of %s import internal/systemtest, which gives them the machine's HOME and proxies", u.room)
		}
	}
	found := unisolated(units)
	for _, room := range slices.Sorted(maps.Keys(found)) {
		// These check the source with the machine's go and git, or are modules of their own.
		if !within(room, "internal/lint", "packaging", "internal/systemtest/apitools") {
			t.Errorf("the tests of %s depend on the machine through %s: let one of them import _ %q", room, found[room], module+"/"+isolatePackage)
		}
	}
}

func TestUnisolatedTestsAreFound(t *testing.T) {
	got := unisolated(map[unit]usage{
		{"reader", false}: {reads: "reader/a.go:1"},
		{"helper", false}: {imports: []string{isolatePackage}},
		{"open", false}:   {imports: []string{"reader"}},
		{"open", true}:    {},
		{"closed", true}:  {imports: []string{"open", "helper"}},
		{"pure", true}:    {},
	})
	if want := map[string]string{"open": "reader/a.go:1"}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// machinePath matches a string literal that is a path to a machine's settings or data.
var machinePath = regexp.MustCompile("^[\"`]/(etc|var|home|root)/\\S*$")

func TestOnlyOnePackageNamesTheMachinesDirectories(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || within(s.room, placesPackage, "packaging", "internal/systemtest") {
			continue
		}
		for node := range ast.Preorder(s.file) {
			if literal, is := node.(*ast.BasicLit); is && literal.Kind == token.STRING && machinePath.MatchString(literal.Value) {
				t.Errorf("%s: tests would read %s: move the path to %s, and replace it in %s", s.position(node), literal.Value, placesPackage, isolatePackage)
			}
		}
	}
}
