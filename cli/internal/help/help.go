// Package help prints the help of a command, 80 columns wide and in groups.
//
// Commands need no preparation. The package reflows a Description's paragraphs, and treats its
// indented lines as examples or as the rows of a table. It groups subcommands by their Category, in
// the order of their declaration. A command with many flags may have a Layout.
package help

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/text/wrap"
)

// Layout arranges the help of one command. The zero value lists the command's own flags first, and
// the flags for the connection last.
type Layout struct {
	// First names the flags that lead the list "Flags". All flags that no group names follow them.
	First []string
	// Groups follow the list "Flags".
	Groups []Group
	// Short names the only flags that the help shows without --all. If it is empty, the help shows all.
	Short []string
	// Details follows the description, unless the help is shortened.
	Details string
	// Footer ends the help.
	Footer string
}

// Group is a list of flags with a title.
type Group struct {
	Title string
	Flags []string
}

// Topic is a request for the help of a command.
type Topic struct {
	// Path holds the command's words without the program's name, such as "queue declare".
	Path    string
	command *cli.Command
	all     bool
}

// Asked reports whether a command line asks for help. It does so with --help or -h, or by naming a
// command that only has subcommands. A line with an unknown command is left to the parser, which
// explains the mistake.
func Asked(app *cli.App, args []string) (topic Topic, asked bool) {
	if len(args) == 0 || args[len(args)-1] == "--generate-bash-completion" {
		return topic, false
	}
	topic.command = cmdline.Root(app)
	bare := true
	for i := 1; i < len(args); i++ {
		arg, sub := args[i], topic.command.Command(args[i])
		switch {
		case arg == "--":
			return topic, asked || (bare && i+1 == len(args) && topic.command.Action == nil)
		case sub != nil:
			topic.command, topic.Path = sub, strings.TrimSpace(topic.Path+" "+sub.Name)
		case !strings.HasPrefix(arg, "-"):
			if len(topic.command.Subcommands) > 0 {
				return topic, asked && topic.Path != ""
			}
		case slices.Contains(cli.HelpFlag.Names(), strings.TrimSuffix(strings.TrimLeft(arg, "-"), "=true")):
			asked = true
		case cmdline.TakesValue(topic.command, arg):
			bare = false
			i++
		default:
			bare = false
			topic.all = topic.all || strings.TrimLeft(arg, "-") == "all"
		}
	}
	return topic, asked || (bare && topic.command.Action == nil)
}

// Print writes the help.
func (t Topic) Print(w io.Writer, layout Layout) error {
	c, name := t.command, strings.TrimSpace(ui.ProgramName()+" "+t.Path)
	short := len(layout.Short) > 0 && !t.all
	parts := []string{wrap.Hang(name+" - ", strings.Fields(c.Usage), len(indent)), usage(name, c), text(c.Description)}
	if short {
		parts = append(parts, shortFlags(name, c, layout.Short))
	} else {
		parts = append(parts, text(layout.Details), commands(c), allFlags(c, layout))
	}
	parts = append(parts, text(layout.Footer))
	if len(c.VisibleCommands()) > 0 {
		parts = append(parts, "More about a command:\n"+indent+name+" COMMAND --help\n")
	}
	_, err := io.WriteString(w, strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "\n"))
	return err
}

// usage returns the forms in which a command is typed. Two spaces in ArgsUsage begin an aside.
func usage(name string, c *cli.Command) string {
	out := "Usage:\n"
	if c.Action != nil {
		arguments, aside, _ := strings.Cut(c.ArgsUsage, "  ")
		form := strings.Fields(arguments)
		if len(c.VisibleFlags()) > 0 {
			form = slices.Insert(form, 0, "[flags]")
		}
		out += wrap.Hang(indent+name+" ", form, 2*len(indent))
		if aside != "" {
			out += wrap.Hang(indent+indent, strings.Fields(aside), 2*len(indent))
		}
	}
	if len(c.VisibleCommands()) > 0 {
		out += indent + name + " COMMAND [flags]\n"
	}
	return out
}

// commands lists the subcommands by category.
func commands(c *cli.Command) string {
	var sections []section
	for _, sub := range c.VisibleCommands() {
		title := cmp.Or(sub.Category, "Commands")
		at := slices.IndexFunc(sections, func(s section) bool { return s.title == title })
		if at < 0 {
			at, sections = len(sections), append(sections, section{title: title})
		}
		sections[at].rows = append(sections[at].rows, row{strings.Join(sub.Names(), ", "), strings.Fields(sub.Usage)})
	}
	return table(sections)
}
