package client_test

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/client"
)

const guidePath = "../docs/messaging/sdk.md"

var (
	goBlock    = regexp.MustCompile("(?s)```go\n(.*?)```")
	guideURLs  = regexp.MustCompile(`"amqps?://[^"]*"`)
	printsNote = regexp.MustCompile(`// prints: (.*)`)
	guideTopic = regexp.MustCompile(`(?m)^## (.*)\n\n(.*)`)
)

// guideExample is a block of Go code in the guide.
type guideExample struct {
	line   int
	code   string
	prints []string // the lines of output that its comments promise
}

func readGuide(t *testing.T) (text string, examples []guideExample) {
	t.Helper()
	page, err := os.ReadFile(guidePath)
	if err != nil {
		t.Fatal(err)
	}
	text = string(page)
	for _, at := range goBlock.FindAllStringSubmatchIndex(text, -1) {
		e := guideExample{line: 1 + strings.Count(text[:at[2]], "\n"), code: guideURLs.ReplaceAllString(text[at[2]:at[3]], "brokerURL")}
		for _, note := range printsNote.FindAllStringSubmatch(e.code, -1) {
			e.prints = append(e.prints, strings.Split(note[1], "; ")...)
		}
		examples = append(examples, e)
	}
	if len(examples) == 0 {
		t.Fatal("the guide has no examples")
	}
	return text, examples
}

func TestEachTopicOfTheGuideBeginsWithAnExample(t *testing.T) {
	text, _ := readGuide(t)
	exempt := []string{"A first message", "Overhead and tests", "Before production"}
	for _, topic := range guideTopic.FindAllStringSubmatch(text, -1) {
		if topic[2] != "```go" && !slices.Contains(exempt, topic[1]) {
			t.Errorf("the topic %q begins with %q, want an example", topic[1], topic[2])
		}
	}
}

func TestTheGuidesExamplesRun(t *testing.T) {
	// With the race detector, the build cache lacks the packages that the examples need.
	if info, _ := debug.ReadBuildInfo(); testing.Short() || (info != nil && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})) {
		t.Skip("skipped with -short or -race")
	}
	parallel(t)
	_, examples := readGuide(t)
	binary := buildGuide(t, examples)
	for _, e := range examples {
		t.Run(fmt.Sprint("line ", e.line), func(t *testing.T) {
			parallel(t)
			url := start(t)
			// Examples on the shared RabbitMQ must not see each other's messages.
			if err := dial(t, url, quick()).Delete(deadline(t), client.Queue{Name: "orders"}, client.Queue{Name: "prices"}); err != nil {
				t.Fatal(err)
			}
			e.run(t, binary, url)
		})
	}
}

// buildGuide compiles the examples into one test binary. The compiler's errors name the guide's lines.
func buildGuide(t *testing.T, examples []guideExample) (binary string) {
	t.Helper()
	tests, err := os.ReadFile("testdata/guide.go.txt")
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for _, e := range examples {
		code := fmt.Sprintf("\n//line sdk.md:%d\n%s", e.line, e.code)
		body := "run(t, func(ctx context.Context, c *client.Client, p *client.Producer) (err error) { {" + code + "return err } })"
		if strings.HasPrefix(e.code, "package main") {
			files["main.go"], body = []byte(code), "main()"
		}
		tests = fmt.Appendf(tests, "\nfunc TestLine%d(t *testing.T) { %s }\n", e.line, body)
	}
	files["guide_test.go"] = tests
	dir := t.TempDir()
	binary = filepath.Join(dir, "guide.exe")
	args := []string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-o", binary}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, filepath.Join(dir, name))
	}
	if out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput(); err != nil {
		t.Fatalf("the guide's examples don't compile: %v\n%s", err, out)
	}
	return binary
}

// run runs the example, and ends its context once it has printed as many lines as it promises.
func (e guideExample) run(t *testing.T, binary, url string) {
	cmd := exec.CommandContext(deadline(t), binary, fmt.Sprintf("-test.run=^TestLine%d$", e.line))
	var stderr bytes.Buffer
	cmd.Env, cmd.Stderr = append(os.Environ(), "GUIDE_BROKER="+url), &stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var got []string
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if got = append(got, lines.Text()); len(got) == len(e.prints) {
			_ = stdin.Close() // The example may have ended already.
		}
	}
	if err, want := cmd.Wait(), slices.Concat(e.prints, []string{"PASS"}); err != nil || !slices.Equal(got, want) {
		t.Errorf("%s:%d printed %q and ended with %v, want %q\n%s", guidePath, e.line, got, err, want, &stderr)
	}
}
