package command

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// releasedLines returns the lines of a file in testdata, without the comments.
func releasedLines(t *testing.T, file string) []string {
	t.Helper()
	text, err := os.ReadFile("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}

func TestReleasedCommandsFlagsAndVariablesStillExist(t *testing.T) {
	root := &cli.Command{Subcommands: newApp(commands(), nil, io.Discard, io.Discard).Commands}
	var command *cli.Command
	var path string
	for _, line := range releasedLines(t, "released.txt") {
		if line[0] == '\t' {
			if command != nil {
				checkReleasedFlag(t, path, command, strings.Fields(line))
			}
			continue
		}
		command, path = root, line
		for _, name := range strings.Fields(line) {
			if command = command.Command(name); command == nil {
				t.Errorf("the released command %q is gone", line)
				break
			}
		}
	}
}

func checkReleasedFlag(t *testing.T, path string, command *cli.Command, words []string) {
	t.Helper()
	f, exists := cmdline.FlagOf(command, words[0]).(cli.DocGenerationFlag)
	if !exists {
		t.Errorf("%s: the released flag %s is gone", path, words[0])
		return
	}
	if want := slices.Contains(words, "VALUE"); f.TakesValue() != want {
		t.Errorf("%s %s: takes a value: got %v, want %v as released", path, words[0], !want, want)
	}
	for _, word := range words[1:] {
		if (word[0] == '-' && !slices.Contains(f.Names(), strings.TrimLeft(word, "-"))) || (word[0] == '$' && !slices.Contains(f.GetEnvVars(), word[1:])) {
			t.Errorf("%s: %s no longer sets %s", path, word, words[0])
		}
	}
}

func TestReleasedCommandsOfRabbitmqctlStillExist(t *testing.T) {
	for _, line := range releasedLines(t, "released-rabbitmqctl.txt") {
		tools := []string{"rabbitmqctl", "rabbitmq-diagnostics"}
		if tool, rest, _ := strings.Cut(line, " "); strings.HasPrefix(tool, "rabbitmq-") {
			tools, line = []string{tool}, rest
		}
		for _, tool := range tools {
			// With --help the tool checks the command and its flags, and contacts no broker.
			if r := clitest.Run(t, "", strings.Fields(tool+" "+line+" --help")...); r.Code != exit.OK {
				t.Errorf("%s %s: got exit code %d, want 0 as released: %s", tool, line, r.Code, r.Stderr)
			}
		}
	}
}
