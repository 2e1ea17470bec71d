package command

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/help"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// everyCommand returns all commands and subcommands by their path, including the hidden ones. The
// path of the program itself is "".
func everyCommand() map[string]*cli.Command {
	all := map[string]*cli.Command{}
	var walk func(path string, c *cli.Command)
	walk = func(path string, c *cli.Command) {
		all[path] = c
		for _, sub := range c.Subcommands {
			walk(strings.TrimSpace(path+" "+sub.Name), sub)
		}
	}
	app := newApp(commands(), nil, io.Discard, io.Discard)
	walk("", &cli.Command{Usage: app.Usage, Description: app.Description, Subcommands: app.Commands})
	return all
}

func output(t *testing.T, line string) string {
	t.Helper()
	return clitest.Run(t, "", strings.Fields(line)...).Want(t, exit.OK).Stdout
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// listedFlags returns the first name of each flag that a help lists.
func listedFlags(text string) (names []string) {
	for _, found := range regexp.MustCompile(`(?m)^   --?([\w-]+)`).FindAllStringSubmatch(text, -1) {
		names = append(names, found[1])
	}
	return names
}

func TestAllHelpFits80Columns(t *testing.T) {
	defer func(was string) { os.Args[0] = was }(os.Args[0])
	for _, os.Args[0] = range []string{"mirrormq", "./bin/mirrormq"} {
		for path := range everyCommand() {
			for line := range strings.SplitSeq(output(t, path+" --help")+output(t, path+" --help --all"), "\n") {
				if n := utf8.RuneCountInString(line); n > 80 || strings.HasSuffix(line, " ") {
					t.Errorf("%s --help: got %d columns, want at most 80 and no space at the end: %q", path, n, line)
				}
			}
		}
	}
}

func TestTheHelpOfRabbitMQsToolsFits80Columns(t *testing.T) {
	asked := []string{"rabbitmqadmin --help", "rabbitmqadmin help subcommands", "rabbitmqadmin help config"}
	for _, tool := range []string{"rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-queues", "rabbitmq-plugins", "rabbitmq-upgrade"} {
		asked = append(asked, tool+" help")
		for command := range strings.FieldsSeq(output(t, tool+" autocomplete")) {
			asked = append(asked, tool+" help "+command)
		}
	}
	for _, command := range asked {
		for line := range strings.SplitSeq(output(t, command), "\n") {
			if n := utf8.RuneCountInString(line); n > 80 {
				t.Errorf("%s: got %d columns, want at most 80: %q", command, n, line)
			}
		}
	}
}

func TestHelpBreaksNoWordAndLeavesNothingOut(t *testing.T) {
	bare := strings.NewReplacer("(", " ", ")", " ", `\`, " ") // An example's remark loses its parentheses.
	for path, c := range everyCommand() {
		text := output(t, path+" --help --all")
		words := strings.Fields(bare.Replace(text))
		for _, word := range strings.Fields(bare.Replace(ui.AsTyped(c.Description + " " + layouts[path].Details + " " + c.ArgsUsage))) {
			if !slices.Contains(words, word) {
				t.Errorf("%s --help lacks the word %q", path, word)
			}
		}
		phrases, flags := []string{c.Usage}, []string(nil)
		for _, sub := range c.VisibleCommands() {
			phrases = append(phrases, strings.Join(sub.Names(), ", ")+" "+sub.Usage)
		}
		for _, f := range c.VisibleFlags() {
			phrases, flags = append(phrases, strings.ReplaceAll(usageOf(f), "`", "")), append(flags, f.Names()[0])
		}
		for _, phrase := range phrases {
			if !strings.Contains(oneLine(text), oneLine(phrase)) {
				t.Errorf("%s --help lacks %q", path, phrase)
			}
		}
		if got, want := slices.Sorted(slices.Values(listedFlags(text))), slices.Sorted(slices.Values(flags)); !slices.Equal(got, want) {
			t.Errorf("%s --help --all lists the flags %v, want %v", path, got, want)
		}
	}
}

func TestExamplesAreShellCommands(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		testsupport.Impossible(t, "bash is not installed")
	}
	block := regexp.MustCompile(`(?m)^Example.*:\n((?: .*\n|\n)+)`)
	script := ""
	for path := range everyCommand() {
		for _, found := range block.FindAllStringSubmatch(output(t, path+" --help --all"), -1) {
			script += found[1]
		}
	}
	if !strings.Contains(script, " \\\n") || strings.Contains(script, "…") {
		t.Errorf("want examples with a continued line, and without an ellipsis, got:\n%s", script)
	}
	check := exec.CommandContext(t.Context(), "bash", "-n") // This only checks the syntax.
	check.Stdin = strings.NewReader(script)
	if said, err := check.CombinedOutput(); err != nil {
		t.Errorf("bash refuses an example: %v: %s", err, said)
	}
}

func TestEveryCommandIsInAGroup(t *testing.T) {
	text := output(t, "--help")
	for _, c := range everyCommand()[""].VisibleCommands() {
		_, rest, _ := strings.Cut(text, "\n"+c.Category+":\n")
		if group, _, _ := strings.Cut(rest, "\n\n"); c.Category == "" || !strings.Contains("\n"+group, "\n   "+c.Name+" ") {
			t.Errorf("want the command %s under a title, got the category %q", c.Name, c.Category)
		}
	}
}

// namedFlags returns the flags that a layout places.
func namedFlags(layout help.Layout) []string {
	names := slices.Clone(layout.First)
	for _, group := range layout.Groups {
		names = append(names, group.Flags...)
	}
	return names
}

func TestLayoutsNameOnlyFlagsThatExist(t *testing.T) {
	all := everyCommand()
	for path, layout := range layouts {
		if all[path] == nil {
			t.Errorf("there is a layout for %q, but no such command", path)
			continue
		}
		for _, name := range append(namedFlags(layout), layout.Short...) {
			if cmdline.FlagOf(all[path], name) == nil {
				t.Errorf("the layout of %s names --%s, but the command has no such flag", path, name)
			}
		}
	}
}

func TestServeShowsADozenFlagsAndTheRestOnRequest(t *testing.T) {
	short, all := output(t, "serve --help"), output(t, "serve --help --all")
	if got := listedFlags(short); len(got) != 12 || !strings.Contains(short, "mirrormq serve --help --all") {
		t.Errorf("want 12 flags and the way to see the others, got:\n%s", short)
	}
	for _, line := range []string{"serve --all --help", "help serve --all", "help --all serve", "serve --data x -h --all"} {
		if got := output(t, line); got != all {
			t.Errorf("%s: want the output of serve --help --all, got:\n%s", line, got)
		}
	}
	for _, f := range everyCommand()["serve"].Flags {
		if name := f.Names()[0]; !slices.Contains(namedFlags(layouts["serve"]), name) {
			t.Errorf("--%s is in no group; add it to serve.Help", name)
		}
	}
	clitest.Run(t, "", "serve", "--all").Want(t, exit.Usage, "no such flag: --all")
}
