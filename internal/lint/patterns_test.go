package lint

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// testPattern finds a pattern that selects tests: behind Go's flags, in the variables that hold one, and behind
// the functions of .ci/suite that take one.
var testPattern = regexp.MustCompile(`(?:[ '](?:-run|-skip|-test\.run) |^LONG_SIMULATIONS := | FAULTS=|^ +(?:cluster|page_test) )('[^']*'|"[^"]*"|[^\s'"` + "`" + `]+)`)

// testPackage finds the packages that a command names: by their paths, or behind the function play of .ci/suite.
var testPackage = regexp.MustCompile(`(?:\./|play )([\w$/.]+)`)

var (
	withDefault    = regexp.MustCompile(`\$\{\w+:-([^}]*)\}`)      // the shell's ${NAME:-default}
	hasNoFixedText = regexp.MustCompile(`\$[\w({@]|^\^\$$|^NAME$`) // a variable, the pattern for no test, or a placeholder
)

// Go says "ok" to a pattern that matches no test. So a test that gets a new name would drop out of its suite.
func TestEveryPatternMatchesATest(t *testing.T) {
	tests := map[string][]string{} // by package
	for _, s := range sources(t) {
		for _, declaration := range s.file.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok && s.test && strings.HasPrefix(f.Name.Name, "Test") {
				tests[s.room] = append(tests[s.room], f.Name.Name)
			}
		}
	}
	texts := map[string]string{}
	for _, script := range []string{"Makefile", ".ci/steps", ".ci/suite", ".ci/reach", ".ci/stress"} {
		text, err := os.ReadFile(filepath.Join(root, script))
		testsupport.Must(t, err)
		texts[script] = string(text)
	}
	for _, p := range markdownPages(t) {
		texts[p.path] = p.text
	}
	for path, text := range texts {
		for i, line := range strings.Split(text, "\n") {
			for _, choice := range unmatchedChoices(line, tests) {
				t.Errorf("%s:%d: the pattern %s matches no test", path, i+1, choice)
			}
		}
	}
}

func TestEachChoiceOfAPatternIsChecked(t *testing.T) {
	tests := map[string][]string{"log": {"TestADiskIsSlow"}, "queue": {"TestOrder"}, "internal/systemtest/testcluster": {"TestChaos"}}
	for line, want := range map[string]string{
		`go test ./log -run Slow`:                     "",
		`go test ./log -run Order`:                    "Order",
		`go test ./... -skip 'Order|Gone'`:            "Gone",
		`go test ./log -run '^$' -bench Append`:       "",
		`faults make suite FAULTS=ADiskIs(Slow|Full)`: "ADiskIsFull",
		`    cluster "Order/${RUN:-}" -long`:          "Order",
		`    play testcluster -run "${RUN:-Order}"`:   "Order",
		`LONG_SIMULATIONS := Chaos|CutOff`:            "CutOff",
		"`make stress ARGS='-test.run Gone'` repeats": "Gone",
	} {
		if got := strings.Join(unmatchedChoices(line, tests), " "); got != want {
			t.Errorf("in %s, %q match no test, want %q", line, got, want)
		}
	}
}

// unmatchedChoices returns those choices of a line's patterns that match no test of the line's packages.
// It leaves out the parts for subtests, because their names are computed.
func unmatchedChoices(line string, tests map[string][]string) (unmatched []string) {
	for _, match := range testPattern.FindAllStringSubmatch(line, -1) {
		pattern, _, _ := strings.Cut(withDefault.ReplaceAllString(strings.Trim(match[1], `'"`), "$1"), "/")
		if hasNoFixedText.MatchString(pattern) {
			continue
		}
		for _, choice := range choices(pattern) {
			if !slices.ContainsFunc(testsOfLine(line, tests), regexp.MustCompile(choice).MatchString) {
				unmatched = append(unmatched, choice)
			}
		}
	}
	return unmatched
}

// choices turns "a(b|c)|d" into "ab", "ac" and "d".
func choices(pattern string) (all []string) {
	group := regexp.MustCompile(`\([^()]*\)`).FindStringIndex(pattern)
	if group == nil {
		return strings.Split(pattern, "|")
	}
	for choice := range strings.SplitSeq(pattern[group[0]+1:group[1]-1], "|") {
		all = append(all, choices(pattern[:group[0]]+choice+pattern[group[1]:])...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// testsOfLine returns the tests of the packages that a line names, or else all tests.
func testsOfLine(line string, tests map[string][]string) (names []string) {
	line = strings.NewReplacer("  cluster ", "play testcluster ", "  page_test ", "play page ", "$tests", "internal/systemtest").Replace(line)
	for _, match := range testPackage.FindAllStringSubmatch(line, -1) {
		names = slices.Concat(names, tests[match[1]], tests["internal/systemtest/"+match[1]])
	}
	if len(names) == 0 || strings.Contains(line, "./...") {
		for _, some := range tests {
			names = append(names, some...)
		}
	}
	return names
}
