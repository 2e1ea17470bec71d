package help

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/text/wrap"
	"github.com/urfave/cli/v2"
)

// Many commands share these flags. They follow a command's own flags, unless its Layout names them.
var (
	general    = []string{"json", "quiet", "yes", "timeout"}
	connection = Group{"Connection", []string{"url", "api", "connect-timeout"}}
)

// FlagGroup is a Group whose names are resolved.
type FlagGroup struct {
	Title string
	Flags []cli.Flag
}

// Arrange puts every visible flag of a command into one group. A group may be empty.
func Arrange(c *cli.Command, layout Layout) []FlagGroup {
	left := c.VisibleFlags()
	take := func(names []string) (flags []cli.Flag) {
		for _, name := range names {
			if at := indexOf(left, name); at >= 0 {
				flags = append(flags, left[at])
				left = slices.Delete(left, at, at+1)
			}
		}
		return flags
	}
	groups := []FlagGroup{{"Flags", take(layout.First)}}
	for _, group := range slices.Concat(layout.Groups, []Group{connection}) {
		groups = append(groups, FlagGroup{group.Title, take(group.Flags)})
	}
	last := take(general)
	groups[0].Flags = slices.Concat(groups[0].Flags, left, last)
	return groups
}

// allFlags lists every visible flag once.
func allFlags(c *cli.Command, layout Layout) string {
	var sections []section
	for _, group := range Arrange(c, layout) {
		s := section{title: group.Title}
		for _, f := range group.Flags {
			s.rows = append(s.rows, flagRow(f, true))
		}
		sections = append(sections, s)
	}
	return table(sections)
}

// shortFlags lists the named flags, and says how to see the others.
func shortFlags(command string, c *cli.Command, names []string) string {
	flags := c.VisibleFlags()
	var rows []row
	for _, name := range names {
		if at := indexOf(flags, name); at >= 0 {
			rows = append(rows, flagRow(flags[at], false))
		}
	}
	return table([]section{{"Most used flags", rows}}) + fmt.Sprintf("\nAll %d flags, in groups:\n%s%s --help --all\n", len(flags), indent, command)
}

func indexOf(flags []cli.Flag, name string) int {
	return slices.IndexFunc(flags, func(f cli.Flag) bool { return f.Names()[0] == name })
}

// Description is what the help says about a flag.
type Description struct {
	Name      string // all names and the value's placeholder, such as "--url, -u URL"
	Usage     string
	Default   string // "" if the flag has none
	Variables []string
}

// Describe returns a flag's description.
func Describe(f cli.Flag) Description {
	names := slices.Clone(f.Names())
	for i, name := range names {
		names[i] = "--"[:min(len(name), 2)] + name
	}
	d := Description{Name: strings.Join(names, ", ")}
	doc, is := f.(cli.DocGenerationFlag)
	if !is {
		return d
	}
	if doc.TakesValue() {
		d.Name += " " + placeholder(doc)
	}
	d.Usage, d.Default, d.Variables = strings.ReplaceAll(doc.GetUsage(), "`", ""), defaultOf(doc), doc.GetEnvVars()
	if list, is := f.(cli.DocGenerationSliceFlag); is && list.IsSliceFlag() && !strings.Contains(d.Usage, "repeat") {
		d.Usage += " (repeatable)"
	}
	return d
}

// flagRow returns a flag's row: its names, its use, its default and, if wanted, its variables.
func flagRow(f cli.Flag, variables bool) row {
	d := Describe(f)
	r := row{d.Name, strings.Fields(d.Usage)}
	if d.Default != "" {
		if note := "(default: " + d.Default + ")"; columns(note) <= wrap.Width/3 {
			r.words = append(r.words, note) // A short note stays on one line.
		} else {
			r.words = append(r.words, strings.Fields(note)...)
		}
	}
	if variables {
		for _, name := range d.Variables {
			r.words = append(r.words, "[$"+name+"]")
		}
	}
	return r
}

// placeholder returns the word that stands for a flag's value. A usage text marks it with backquotes.
func placeholder(f cli.DocGenerationFlag) string {
	if parts := strings.SplitN(f.GetUsage(), "`", 3); len(parts) == 3 {
		return parts[1]
	}
	switch f.(type) {
	case *cli.DurationFlag:
		return "TIME"
	case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag, *cli.Float64Flag, *cli.IntSliceFlag:
		return "N"
	}
	name := f.Names()[0]
	return strings.ToUpper(name[strings.LastIndex(name, "-")+1:])
}

// emptyUnits matches the end of a duration such as 24h0m0s or 5m0s.
var emptyUnits = base.LazyRegexp(`(\dh)0m0s$|(\dm)0s$`)

// defaultOf returns a flag's default as a user would type it. It returns "" for zero and false,
// which only mean that the flag is not given.
func defaultOf(f cli.DocGenerationFlag) string {
	value := f.GetDefaultText()
	if slices.Contains([]string{"false", "0", "0s"}, value) {
		return ""
	}
	if inner := strings.Trim(value, `"`); !strings.ContainsAny(inner, ` "*`) {
		value = inner
	}
	return emptyUnits().ReplaceAllString(value, "$1$2")
}
