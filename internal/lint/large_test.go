package lint

import (
	"fmt"
	"go/ast"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The bounds on files and functions let a type grow into ever more files. So a production type has at most
// maxMethods methods, and a package at most maxFiles production files. large.txt lists the exceptions, each with
// its exact size and its reason.
const (
	maxMethods = 80
	maxFiles   = 50
	largeList  = "large.txt"
)

func TestTypesAndPackagesStaySmall(t *testing.T) {
	list, err := os.ReadFile(largeList)
	if err != nil {
		t.Fatal(err)
	}
	for _, fault := range compareSizes(string(list), sizesOf(sources(t))) {
		t.Error(fault)
	}
}

// sized is a type with the unit "methods", or a package with the unit "files".
type sized struct{ name, unit string }

func (s sized) bound() int {
	if s.unit == "methods" {
		return maxMethods
	}
	return maxFiles
}

// sizesOf counts the methods of each type and the files of each package, without tests and generated code.
func sizesOf(all []source) map[sized]int {
	sizes := map[sized]int{}
	for _, s := range all {
		if s.test || s.made {
			continue
		}
		sizes[sized{s.room, "files"}]++
		for _, declaration := range s.file.Decls {
			if function, ok := declaration.(*ast.FuncDecl); ok && function.Recv != nil {
				sizes[sized{s.room + "." + receiverName(function), "methods"}]++
			}
		}
	}
	return sizes
}

var largeEntry = regexp.MustCompile(`^(\d+) +(methods|files) +(\S+): +\S`)

// compareSizes describes each difference between the text of large.txt and the actual sizes.
func compareSizes(list string, sizes map[sized]int) (faults []string) {
	complain := func(format string, values ...any) { faults = append(faults, fmt.Sprintf(format, values...)) }
	listed := map[sized]bool{}
	for line := range strings.Lines(list) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		fields := largeEntry.FindStringSubmatch(line)
		if fields == nil {
			complain("%s has the line %q, want a number, a unit, a name, a colon and a reason", largeList, line)
			continue
		}
		allowed, _ := strconv.Atoi(fields[1]) // The pattern admits only digits.
		what := sized{name: fields[3], unit: fields[2]}
		listed[what] = true
		switch size := sizes[what]; {
		case size <= what.bound():
			complain("%s is within the bound or no longer exists: remove its entry from %s", what.name, largeList)
		case size > allowed:
			complain("%s has grown from %d to %d %s: split it, or raise its entry in %s and give the reason", what.name, allowed, size, what.unit, largeList)
		case size < allowed:
			complain("%s is down to %d %s: lower its entry in %s", what.name, size, what.unit, largeList)
		}
	}
	for what, size := range sizes {
		if size > what.bound() && !listed[what] {
			complain("%s has %d %s, and the bound is %d: split it, or list it in %s with the reason", what.name, size, what.unit, what.bound(), largeList)
		}
	}
	slices.Sort(faults)
	return faults
}

func TestALargeTypeOrPackageNeedsAnExactEntryWithAReason(t *testing.T) {
	const entry = "# a comment\n90 methods a.T: Its API is promised.\n"
	aType, aPackage := sized{"a.T", "methods"}, sized{"a", "files"}
	for name, c := range map[string]struct {
		list  string
		sizes map[sized]int
		fault string
	}{
		"at the bounds":       {"", map[sized]int{aType: maxMethods, aPackage: maxFiles}, ""},
		"a new large type":    {"", map[sized]int{aType: maxMethods + 1}, "split it, or list it"},
		"a new large package": {"", map[sized]int{aPackage: maxFiles + 1}, "split it, or list it"},
		"unchanged":           {entry, map[sized]int{aType: 90}, ""},
		"grown":               {entry, map[sized]int{aType: 91}, "has grown from 90 to 91 methods"},
		"shrunk":              {entry, map[sized]int{aType: 89}, "lower its entry"},
		"gone":                {entry, nil, "remove its entry"},
		"without a reason":    {"90 methods a.T:", map[sized]int{aType: 90}, "a colon and a reason"},
	} {
		faults := strings.Join(compareSizes(c.list, c.sizes), "\n")
		if (c.fault == "" && faults != "") || !strings.Contains(faults, c.fault) {
			t.Errorf("%s: the faults are %q, want %q", name, faults, c.fault)
		}
	}
}
