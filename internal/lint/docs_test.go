package lint

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestTestsNamedInDocsExist(t *testing.T) {
	tests := map[string]bool{}
	for _, s := range sources(t) {
		for _, declaration := range s.file.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok && s.test && f.Recv == nil {
				tests[f.Name.Name] = true
			}
		}
	}
	// The regexp skips names that end in a digit: in the docs, such a name is a go test -run pattern.
	named := regexp.MustCompile("`(Test[A-Z][A-Za-z0-9]*[A-Za-z])`")
	found := 0
	for _, p := range markdownPages(t) {
		for _, match := range named.FindAllStringSubmatch(p.text, -1) {
			found++
			if !tests[match[1]] {
				t.Errorf("%s names %s, but that test does not exist", p.path, match[1])
			}
		}
	}
	if found == 0 {
		t.Error("no page names a test")
	}
}

// When two branches are merged, the changelog can end up with the same entry in two wordings.
func TestTheChangelogSaysNothingTwice(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	testsupport.Must(t, err)
	const beginning = 25 // Entries must differ within this many leading bytes.
	lines := map[string]int{}
	n := 0
	for line := range strings.Lines(string(text)) {
		n++
		if !strings.HasPrefix(line, "- ") || len(line) < beginning {
			continue
		}
		if earlier := lines[line[:beginning]]; earlier > 0 {
			t.Errorf("CHANGELOG.md: line %d begins like line %d: remove the duplicate, or begin one of the lines differently", n, earlier)
		}
		lines[line[:beginning]] = n
	}
	if len(lines) == 0 {
		t.Error("CHANGELOG.md has no entries")
	}
}

// A user knows releases, not commits. An id needs a digit and a letter here, to tell it from words and numbers.
func TestOnlyThePageOfFormatsNamesCommits(t *testing.T) {
	measuredBuild := regexp.MustCompile("run of the build `[^`]+`") // The benchmarks must name theirs exactly.
	hex := regexp.MustCompile(`\b(?:[0-9a-f]{7,12}|[0-9a-f]{40})\b-?`)
	for _, p := range markdownPages(t) {
		for _, id := range hex.FindAllString(measuredBuild.ReplaceAllString(p.text, ""), -1) {
			isWhole := !strings.HasSuffix(id, "-") // The id of a delayed message begins like a commit's.
			if p.path != formatsPage && isWhole && strings.ContainsAny(id, "0123456789") && strings.ContainsAny(id, "abcdef") {
				t.Errorf("%s names the commit %s: name a release, or link to %s", p.path, id, formatsPage)
			}
		}
	}
}

func TestMakeCommandsNamedInDocsExist(t *testing.T) {
	commands := map[string]bool{}
	for file, definition := range map[string]string{"Makefile": `(?m)^([a-z-]+):.*## ()`, ".ci/suite": `(?m)^(suite|measure)_([a-z0-9-]+)\(\)`} {
		text, err := os.ReadFile(filepath.Join(root, file))
		testsupport.Must(t, err)
		for _, match := range regexp.MustCompile(definition).FindAllStringSubmatch(string(text), -1) {
			commands[match[1]+" "+match[2]] = true
		}
	}
	named := regexp.MustCompile("(?m)(?:^|`)(?:\\w+=\\S+ )?make ([a-z-]+)(?: NAME=([a-z0-9-]+))?")
	for _, p := range markdownPages(t) {
		for _, match := range named.FindAllStringSubmatch(p.text, -1) {
			if p.path != "CHANGELOG.md" && !commands[match[1]+" "+match[2]] {
				t.Errorf("%s names %s, which the Makefile and .ci/suite don't have", p.path, match[0])
			}
		}
	}
}
