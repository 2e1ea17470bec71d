package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

// The tests run go.
func init() { isolate.AdmitTools() }

// enterModule writes a small module with the name of ours, and makes it the current directory. Each entry is the
// source of a package's test file, behind the import of testing.
func enterModule(t *testing.T, tests map[string]string) {
	t.Chdir(t.TempDir())
	write := func(path, text string) {
		testsupport.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testsupport.Must(t, os.WriteFile(path, []byte(text), 0o600))
	}
	write("go.mod", "module "+strings.TrimSuffix(module, "/")+"\n\ngo 1.26\n")
	write("broker/broker.go", "package broker")
	write("internal/systemtest/systemtest.go", "package systemtest")
	write("helper/helper.go", `package helper; import _ "`+module+`broker"`)
	for dir, source := range tests {
		write(dir+"/a_test.go", "package "+filepath.Base(dir)+`; import "testing"; `+source)
	}
}

const passes = `func TestPasses(t *testing.T) { t.Log("chatter") };`

func TestAPackageFallsIntoItsTierByWhatItLinks(t *testing.T) {
	enterModule(t, map[string]string{
		"alone":                    passes,
		"broker":                   passes,
		"indirect":                 `import _ "` + module + `helper"; ` + passes,
		"internal/systemtest/tour": `import _ "` + module + `internal/systemtest"; ` + passes,
		"lint":                     passes,
		"process":                  `import _ "` + module + `internal/systemtest"; ` + passes,
		"slow":                     passes,
	})
	programs, err := listPrograms("go", []string{"./slow", "./process"}, []string{"./lint/..."})
	testsupport.Must(t, err)
	for all, want := range map[bool]string{
		false: "slow alone internal/systemtest/tour",
		true:  "slow process alone broker indirect internal/systemtest/tour",
	} {
		if got := strings.ReplaceAll(strings.Join(choose(programs, all), " "), module, ""); got != want {
			t.Errorf("with all=%t, the tier has %s, want %s", all, got, want)
		}
	}
}

func TestEachPackageGetsItsTrueResult(t *testing.T) {
	enterModule(t, map[string]string{
		"broken":  `func TestBroken(t *testing.T) { missing() }`,
		"crashes": `func TestCrashes(t *testing.T) { t.Log("last words"); go panic("boom"); select {} }`,
		"fails":   passes + `func TestFails(t *testing.T) { t.Run("part", func(t *testing.T) { t.Error("got 1, want 2") }) }`,
		"passes":  passes + `func TestLong(t *testing.T) { if testing.Short() { t.Skip("too long") } }`,
		"skips":   `func TestSkips(t *testing.T) { t.Log("chatter"); t.Skip("skipped: no peer") }`,
	})
	var out strings.Builder
	err := run(&out, []string{"go", "test", "-vet=off"}, false, nil, nil)
	if err == nil || !slices.Equal(slices.Sorted(strings.SplitSeq(err.Error(), ", ")), []string{"broken", "crashes", "fails"}) {
		t.Errorf("the run ended with %v, want the three failed packages", err)
	}
	for _, want := range []string{
		"undefined: missing", "FAIL    broken (",
		"last words", "panic: boom", "FAIL    crashes (",
		"got 1, want 2", "--- FAIL: TestFails/part", "FAIL    fails (1 passed, 2 failed, 0 skipped;",
		"ok      passes (1 passed, 0 failed, 1 skipped;", "1  too long\n",
		"skipped skips (0 passed, 0 failed, 1 skipped;", "1  no peer\n",
		"tests: 2 passed, 2 failed, 2 skipped, in 5 packages", "make test PLAY=all",
	} {
		testsupport.ExpectText(t, "the output", out.String(), want)
	}
	if strings.Contains(out.String(), "chatter") {
		t.Errorf("want no output of the tests that have not failed, got:\n%s", &out)
	}
}

func TestARunThatProvesNothingFails(t *testing.T) {
	for events, want := range map[string]string{
		`{"Action":"pass","Package":"a","Test":"TestA"}`: "only 0 of 1 packages have ended",
		`{"Action":"pass","Package":"a"}`:                "no test has run",
	} {
		p := newProgress(io.Discard, 1)
		p.follow(strings.NewReader(events), time.Hour)
		if err := p.summarize(); err == nil || err.Error() != want {
			t.Errorf("after %s, got the error %v, want %q", events, err, want)
		}
	}
}

func TestHiddenOutputDoesNotEndASilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, tests := io.Pipe()
		go func() {
			defer tests.Close()
			<-time.After(20 * time.Second)
			for range 4 {
				_, _ = io.WriteString(tests, `{"Action":"output","Package":"a","Test":"TestA","Output":"chatter\n"}`+"\n")
				<-time.After(3 * time.Second)
			}
		}()
		var out strings.Builder
		newProgress(&out, 2).follow(events, longestSilence)
		want := "...     0 of 2 packages have ended after 15 s; compiling\n...     0 of 2 packages have ended after 30 s; running a\n"
		if out.String() != want {
			t.Errorf("got:\n%swant:\n%s", &out, want)
		}
	})
}

// The suite planted shows that these tests catch their bugs.
func TestTheQuickTierHasTheTestsOfBugsWithTheFlagShort(t *testing.T) {
	t.Chdir("../../..")
	programs, err := listPrograms("go", nil, nil)
	testsupport.Must(t, err)
	quick := choose(programs, false)
	bugs, err := filepath.Glob("internal/systemtest/planted/bugs/*.txt")
	testsupport.Must(t, err)
	catcher := regexp.MustCompile(`(?m)^package: +(\S+)\ntest: .*\nflags: +-short$`)
	found := 0
	for _, bug := range bugs {
		text, err := os.ReadFile(bug)
		testsupport.Must(t, err)
		if match := catcher.FindStringSubmatch(string(text)); match != nil {
			found++
			if !slices.Contains(quick, module+match[1]) {
				t.Errorf("make test must catch %s, but the package %s links a whole broker", bug, match[1])
			}
		}
	}
	if found == 0 {
		t.Error("no planted bug has the flag -short")
	}
}
