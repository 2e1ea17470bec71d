package planted

import (
	"flag"
	"path/filepath"
	"strings"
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

func TestEveryBugIsCaught(t *testing.T) {
	systemtest.Suite(t)
	root, bugs := load(t)
	r := newRunner(root, t.TempDir(), *limit)
	var tried int
	var missed []string
	for _, b := range bugs {
		if words := strings.Fields(*against); len(words) > 0 {
			b.catcher = parseCatcher(words, *failure)
		}
		caught := t.Run(b.name, func(t *testing.T) {
			tried++
			shown, err := r.try(t.Context(), b)
			if err != nil {
				t.Fatalf("%s\ngo test %s\n%v", b.breaks, strings.Join(b.catcher.arguments(), " "), err)
			}
			t.Log(shown)
		})
		if !caught {
			missed = append(missed, b.name)
		}
	}
	if tried == 0 {
		t.Fatal("no bug is selected")
	}
	t.Logf("%d of %d bugs are caught; not caught: %v", tried-len(missed), tried, missed)
}
