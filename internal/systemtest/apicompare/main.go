// Command apicompare compares two reports of a ginkgo suite. A test that passes on RabbitMQ must
// pass on MirrorMQ, unless it is listed as an exception. A listed test that passes on MirrorMQ is an
// error too, because it should be removed from the list.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// leastPasses is how many tests RabbitMQ 3.10 must pass. Without this minimum, a broken RabbitMQ
// setup would excuse every failure on MirrorMQ.
const leastPasses = 150

func main() {
	path := flag.String("exceptions", "", "file with the tests that need not pass")
	pattern := flag.Bool("pattern", false, "print a regular expression of the exceptions")
	flag.Parse()
	exceptions, err := readExceptions(*path)
	switch {
	case err != nil:
	case *pattern:
		fmt.Println(patternOf(exceptions))
	default:
		err = compare(flag.Arg(0), exceptions)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "apitools:", err)
		os.Exit(1)
	}
}

// readExceptions reads test names, one per line. Lines that begin with # are comments.
func readExceptions(path string) (names []string, err error) {
	text, err := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			names = append(names, line)
		}
	}
	return names, err
}

func patternOf(names []string) string {
	if len(names) == 0 {
		return "^$" // An empty pattern would match every test.
	}
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, regexp.QuoteMeta(name))
	}
	return strings.Join(quoted, "|")
}

// report is ginkgo's JSON report of a suite.
type report struct {
	SpecReports []struct {
		ContainerHierarchyTexts []string
		LeafNodeType            string
		LeafNodeText            string
		State                   string
	}
}

// passed returns a map that says, for each test that ran, whether the test passed.
func passed(dir, broker string) (map[string]bool, error) {
	results := make(map[string]bool)
	for _, name := range []string{broker + ".json", broker + ".excepted.json"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		var reports []report
		if err := json.Unmarshal(text, &reports); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		for _, r := range reports {
			for _, s := range r.SpecReports {
				if s.LeafNodeType == "It" && s.State != "skipped" && s.State != "pending" {
					results[strings.Join(append(s.ContainerHierarchyTexts, s.LeafNodeText), " ")] = s.State == "passed"
				}
			}
		}
	}
	return results, nil
}

func compare(dir string, exceptions []string) error {
	there, err := passed(dir, "rabbitmq")
	if err != nil {
		return err
	}
	here, err := passed(dir, "mirrormq")
	if err != nil {
		return err
	}
	excepted := make(map[string]bool)
	for _, name := range exceptions {
		excepted[name] = true
	}
	var wrong []string
	count := map[string]int{}
	for name, passes := range there {
		switch {
		case passes && !here[name] && !excepted[name]:
			wrong = append(wrong, "fails on MirrorMQ but passes on RabbitMQ: "+name)
		case here[name] && excepted[name]:
			wrong = append(wrong, "passes on MirrorMQ, so remove it from the exceptions: "+name)
		}
		if passes {
			count["there"]++
		}
		if here[name] {
			count["here"]++
		}
	}
	for name := range excepted {
		if _, runs := there[name]; !runs {
			wrong = append(wrong, "listed as an exception, but there is no such test: "+name)
		}
	}
	fmt.Printf("apitools: of %d tests %d pass on MirrorMQ and %d on RabbitMQ\n", len(there), count["here"], count["there"])
	if count["there"] < leastPasses {
		return fmt.Errorf("fewer than %d tests pass on RabbitMQ: check its setup", leastPasses)
	}
	if wrong != nil {
		return errors.New(strings.Join(wrong, "\n"))
	}
	return nil
}
