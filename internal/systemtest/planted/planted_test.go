package planted

import (
	"flag"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var (
	folder  = flag.String("bugs", "bugs", "the folder with the bugs: an absolute path, or one from this package")
	against = flag.String("against", "", "try the bugs on other tests than their own: PACKAGE [TEST] [FLAG…]")
	failure = flag.String("failure", "", "with -against: the text that the failure must contain")
	limit   = flag.Duration("limit", 5*time.Minute, "the time after which a test counts as hanging")
)

// load returns the root of the repository, and the bugs.
func load(t *testing.T) (root string, bugs []bug) {
	t.Helper()
	root, err := filepath.Abs("../../..")
	testsupport.Must(t, err)
	bugs, err = readBugs(*folder)
	testsupport.Must(t, err)
	return root, bugs
}

func TestEveryBugAppliesAndHasItsTest(t *testing.T) {
	root, bugs := load(t)
	for _, b := range bugs {
		_, err := b.apply(root)
		if err == nil {
			err = b.catcher.checkDeclared(root)
		}
		if err != nil {
			t.Errorf("adapt %s.txt in %s to the code: %v", b.name, *folder, err)
		}
	}
}

// readHolds returns the first column of the table "Holds and their fences".
func readHolds(t *testing.T, root string) (holds []string) {
	t.Helper()
	page, err := readText(filepath.Join(root, "docs/contributing/architecture.md"))
	testsupport.Must(t, err)
	_, rest, found := strings.Cut(page, "\n| hold | fence | code |\n| --- | --- | --- |\n")
	if !found {
		t.Fatal("architecture.md lacks the table of holds and their fences")
	}
	table, _, _ := strings.Cut(rest, "\n\n")
	for row := range strings.Lines(table) {
		hold, _, _ := strings.Cut(strings.TrimPrefix(row, "| "), " |")
		holds = append(holds, hold)
	}
	return holds
}

func TestEveryFenceHasABug(t *testing.T) {
	root, bugs := load(t)
	holds := readHolds(t, root)
	hasBug := make(map[string]bool)
	for _, b := range bugs {
		if b.hold == "" {
			continue
		}
		named := slices.DeleteFunc(slices.Clone(holds), func(hold string) bool { return !strings.HasPrefix(hold, b.hold) })
		if len(named) != 1 {
			t.Errorf("%d holds of architecture.md begin with %q, which %s.txt names; want one", len(named), b.hold, b.name)
			continue
		}
		hasBug[named[0]] = true
	}
	for _, hold := range holds {
		if !hasBug[hold] {
			t.Errorf("no bug breaks the fence of %q: plant one with the field hold, as doc.go shows", hold)
		}
	}
}

func TestEveryBugIsCaught(t *testing.T) {
	systemtest.Suite(t)
	root, bugs := load(t)
	r := newRunner(root, t.TempDir(), *limit, bugs)
	t.Logf("%d of %d bugs have a switch", len(r.switched), len(bugs))
	var tried, caught atomic.Int32
	t.Cleanup(func() { t.Logf("%d of %d bugs are caught", caught.Load(), tried.Load()) })
	for _, b := range bugs {
		if words := strings.Fields(*against); len(words) > 0 {
			b.catcher = parseCatcher(words, *failure)
		}
		t.Run(b.name, func(t *testing.T) {
			tried.Add(1)
			testsupport.Must(t, r.prepare(t.Context(), b))
			// Many tests fail only by a timeout, so the trials run side by side. They begin once all
			// programs are compiled, because a compiler beside them would use up their deadlines.
			t.Parallel()
			shown, err := r.try(t.Context(), b)
			if err != nil {
				t.Fatalf("%s\n%s\n%v", b.breaks, b.catcher, err)
			}
			caught.Add(1)
			t.Log(shown)
		})
	}
	if tried.Load() == 0 {
		t.Fatal("no bug is selected")
	}
}
