package planted

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Errors for a bug that no longer fits the source.
var (
	errStale  = errors.New("the bug does not apply")
	errNoTest = errors.New("the test does not exist")
)

const (
	oldMark = "\n-- old --\n"
	newMark = "-- new --\n"
)

// bug is a change of one source file, with the test that must catch it. doc.go shows its file.
type bug struct {
	name     string
	breaks   string // the description
	file     string // from the root of the repository
	hold     string // the first words of the hold whose fence the bug breaks, or ""
	old, new string // whole lines
	catcher  catcher
}

// catcher is a test, and the way in which it must fail.
type catcher struct {
	pkg     string // the folder, from the root of the repository
	test    string // "" stands for all tests of the package
	flags   []string
	failure string // "" accepts any failure
}

// readBugs returns the bugs of a folder, in the order of their names.
func readBugs(folder string) ([]bug, error) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	var bugs []bug
	for _, entry := range entries {
		path := filepath.Join(folder, entry.Name())
		text, err := readText(path)
		if err != nil {
			return nil, err
		}
		b, err := parseBug(text)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		b.name = strings.TrimSuffix(entry.Name(), ".txt")
		bugs = append(bugs, b)
	}
	return bugs, nil
}

// readText reads a file. Git may have changed its line ends on Windows.
func readText(path string) (string, error) {
	text, err := os.ReadFile(path)
	return strings.ReplaceAll(string(text), "\r\n", "\n"), err
}

func parseBug(text string) (b bug, err error) {
	head, change, _ := strings.Cut(text, oldMark)
	var hasNew bool
	b.old, b.new, hasNew = strings.Cut(change, newMark)
	if !hasNew || b.old == "" || b.old == b.new {
		return b, errors.New(`want the lines "-- old --" and "-- new --", with different texts after them`)
	}
	var fields string
	b.breaks, fields, _ = strings.Cut(head, "\n\n")
	for line := range strings.Lines(fields) {
		key, value, _ := strings.Cut(line, ":")
		if err := b.set(key, strings.TrimSpace(value)); err != nil {
			return b, err
		}
	}
	if b.breaks == "" || b.file == "" || b.catcher.pkg == "" || b.catcher.test == "" || b.catcher.failure == "" {
		return b, errors.New("want a description, an empty line, and the fields file, package, test and failure")
	}
	return b, nil
}

func (b *bug) set(key, value string) error {
	switch key {
	case "file":
		b.file = value
	case "hold":
		b.hold = value
	case "package":
		b.catcher.pkg = value
	case "test":
		b.catcher.test = value
	case "flags":
		b.catcher.flags = strings.Fields(value)
	case "failure":
		b.catcher.failure = value
	default:
		return fmt.Errorf("unknown field %q", key)
	}
	return nil
}

// parseCatcher parses the words PACKAGE [TEST] [FLAG…]. REQUIRES: there is a word.
func parseCatcher(words []string, failure string) catcher {
	c := catcher{pkg: words[0], flags: words[1:], failure: failure}
	if len(c.flags) > 0 && !strings.HasPrefix(c.flags[0], "-") {
		c.test = c.flags[0]
		c.flags = c.flags[1:]
	}
	return c
}

// apply returns the text of the bug's file with the bug in it.
func (b *bug) apply(root string) (string, error) {
	source, err := readText(filepath.Join(root, b.file))
	if err != nil {
		return "", fmt.Errorf("%w: %w", errStale, err)
	}
	old := "\n" + b.old // The match begins with a line.
	first := strings.Index(source, old)
	switch {
	case first < 0:
		return "", fmt.Errorf("%w: %s lacks these lines:%s", errStale, b.file, old)
	case first != strings.LastIndex(source, old):
		return "", fmt.Errorf("%w: %s has these lines more than once:%s", errStale, b.file, old)
	}
	return strings.Replace(source, old, "\n"+b.new, 1), nil
}

// checkDeclared returns errNoTest unless the package declares the test. Only a run can find a subtest.
func (c *catcher) checkDeclared(root string) error {
	function, _, _ := strings.Cut(c.test, "/")
	paths, err := filepath.Glob(filepath.Join(root, c.pkg, "*_test.go"))
	if err != nil {
		return err
	}
	for _, path := range paths {
		text, err := readText(path)
		if err != nil {
			return err
		}
		if strings.Contains(text, "\nfunc "+function+"(") {
			return nil
		}
	}
	return fmt.Errorf("%w: %s has no %s", errNoTest, c.pkg, function)
}
