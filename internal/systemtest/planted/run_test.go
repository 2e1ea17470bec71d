package planted

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// sampleBug fits the package in testdata.
const sampleBug = `The answer is wrong.

file:    sample.go
package: .
test:    TestAnswer
flags:   -short -failfast
failure: want 42
-- old --
	return 42
-- new --
	return 41
`

func sampleRoot(t *testing.T) string {
	root, err := filepath.Abs("testdata/sample")
	testsupport.Must(t, err)
	return root
}

// sampleWith returns sampleBug with one text replaced by another.
func sampleWith(t *testing.T, from, to string) bug {
	t.Helper()
	b, err := parseBug(strings.Replace(sampleBug, from, to, 1))
	testsupport.Must(t, err)
	return b
}

func TestOnlyACompleteBugIsRead(t *testing.T) {
	want := bug{
		breaks: "The answer is wrong.", file: "sample.go", old: "\treturn 42\n", new: "\treturn 41\n",
		catcher: catcher{pkg: ".", test: "TestAnswer", flags: []string{"-short", "-failfast"}, failure: "want 42"},
	}
	if got := sampleWith(t, "", ""); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for from, to := range map[string]string{
		"The answer is wrong.": "", "want 42": "", "TestAnswer": "", "flags:": "flag:", "-- new --\n": "", "return 41": "return 42",
	} {
		if _, err := parseBug(strings.Replace(sampleBug, from, to, 1)); err == nil {
			t.Errorf("a bug with %q in place of %q is read, want an error", to, from)
		}
	}
}

func TestABugThatNoLongerFitsIsFound(t *testing.T) {
	root := sampleRoot(t)
	for from, to := range map[string]string{"return 42": "return 4", "\treturn 42": "}", "\treturn 4": "return 4", "sample.go": "gone.go"} {
		b := sampleWith(t, from, to)
		_, err := b.apply(root)
		testsupport.ExpectError(t, to, err, errStale)
	}
	b := sampleWith(t, "TestAnswer", "TestAns")
	testsupport.ExpectError(t, "a missing test", b.catcher.checkDeclared(root), errNoTest)
}

func TestOnlyTheRightFailureCatchesABug(t *testing.T) {
	systemtest.Suite(t)
	r := newRunner(sampleRoot(t), t.TempDir(), time.Minute, nil)
	for _, c := range []struct {
		name, from, to string
		want           error
	}{
		{"caught", "", "", nil},
		{"caught by a subtest", "TestAnswer", "TestAnswer/value", nil},
		{"caught by a panic", "return 41", `go panic("want 42"); select {}`, nil},
		{"harmless", "return 41", "return 6 * 7", errSurvives},
		{"another failure", "return 41", `panic("other")`, errOtherReason},
		{"no code", "return 41", "want 42", errNoBuild},
		{"no test", "TestAnswer", "TestQuestion", errNoTest},
		{"no subtest", "TestAnswer", "TestAnswer/val", errNoTest},
		{"skipped", "TestAnswer", "TestSkipped", errSkipped},
		{"always failing", "TestAnswer", "TestFailing", errFailsAnyway},
		{"a text of every run", "want 42", "asking", errFailsAnyway},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := r.try(t.Context(), sampleWith(t, c.from, c.to))
			testsupport.ExpectError(t, "the trial", err, c.want)
		})
	}
	t.Run("hanging", func(t *testing.T) {
		r.limit = time.Second // The run without the bug is known by now, or takes milliseconds.
		_, err := r.try(t.Context(), sampleWith(t, "return 41", `println("want 42"); select {}`))
		testsupport.ExpectError(t, "the trial", err, errHangs)
	})
}

func TestOnlyTheChosenBugIsSwitchedOn(t *testing.T) {
	systemtest.Suite(t)
	wrong, harmless := sampleWith(t, "", ""), sampleWith(t, "return 41", "return 6 * 7")
	outside := sampleWith(t, "return 41", "return 41\n}\n\nfunc unused() int {\n\treturn 0")
	wrong.name, harmless.name, outside.name = "wrong", "harmless", "outside"
	r := newRunner(sampleRoot(t), t.TempDir(), time.Minute, []bug{wrong, harmless, outside})
	if want := map[string]bool{"wrong": true, "harmless": true}; !reflect.DeepEqual(r.switched, want) {
		t.Errorf("the bugs %v have a switch, want %v", r.switched, want)
	}
	for b, want := range map[*bug]error{&wrong: nil, &harmless: errSurvives, &outside: nil} {
		_, err := r.try(t.Context(), *b)
		testsupport.ExpectError(t, b.name, err, want)
	}
}
