package help

import (
	"strings"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/text/wrap"
)

const (
	indent = "   "
	// longestName limits a table's first column. A longer name gets a line of its own.
	longestName = 24
)

func columns(s string) int { return utf8.RuneCountInString(s) }

// section is a part of a table, with a title.
type section struct {
	title string
	rows  []row
}

// row is a name, and the words that describe it.
type row struct {
	name  string
	words []string
}

// table aligns the descriptions of all sections in one column. It leaves out empty sections.
func table(sections []section) string {
	longest := 0
	for _, s := range sections {
		for _, r := range s.rows {
			if n := columns(r.name); n <= longestName {
				longest = max(longest, n)
			}
		}
	}
	var parts []string
	for _, s := range sections {
		if len(s.rows) == 0 {
			continue
		}
		out := s.title + ":\n"
		for _, r := range s.rows {
			out += wrap.Row(indent+r.name, r.words, len(indent)+longest+2)
		}
		parts = append(parts, out)
	}
	return strings.Join(parts, "\n")
}

var (
	// continuation joins the lines of a shell command.
	continuation = base.LazyRegexp(` *\\\n *`)
	// blocks matches a run of indented lines, a paragraph, or a blank line.
	blocks = base.LazyRegexp(`(?m)(^ .*\n?)+|(^\S.*\n?)+|\n`)
	// firstColumns matches an indented line up to its last column.
	firstColumns = base.LazyRegexp(`^ +(.*\S  +)?`)
	// remark matches an example that ends with "  # remark" or "  (remark)".
	remark = base.LazyRegexp(`^(.*\S)  +(?:# (.*)|\((.*)\))$`)
	// shellWord matches a word of a shell command. Spaces between quotes belong to the word.
	shellWord = base.LazyRegexp(`(?:'[^']*'|"(?:\\.|[^"\\])*"|\$\([^)]*\)|\\.|\S)+`)
)

// text fits a description to the width. It reflows paragraphs. Indented lines are examples if they
// follow "Examples:" or begin with the program's name, and otherwise the rows of a table.
func text(description string) string {
	out, heading := "", ""
	for _, block := range blocks().FindAllString(continuation().ReplaceAllString(ui.AsTyped(description), " "), -1) {
		lines := strings.Split(strings.TrimSuffix(block, "\n"), "\n")
		switch {
		case strings.TrimSpace(block) == "":
			out += "\n"
		case block[0] != ' ':
			out, heading = out+wrap.Hang("", strings.Fields(block), 0), block
		case strings.HasPrefix(heading, "Example") || strings.HasPrefix(strings.TrimSpace(block), ui.ProgramName()+" "):
			out += examples(lines)
		default:
			out += rows(lines)
		}
	}
	return out
}

// rows wraps the last column of the lines that are too long.
func rows(lines []string) (out string) {
	for _, line := range lines {
		start := firstColumns().FindString(line)
		out += wrap.Hang(start, strings.Fields(line[len(start):]), columns(start))
	}
	return out
}

// examples lists shell commands. A remark moves to a line above its command, because an interactive
// zsh would pass it on as arguments. Blank lines show which command the remark belongs to.
func examples(lines []string) (out string) {
	for i, line := range lines {
		parts := remark().FindStringSubmatch(line)
		if i > 0 && (parts != nil || remark().MatchString(lines[i-1])) {
			out += "\n"
		}
		if parts != nil {
			out, line = out+comment(parts[2]+parts[3]), parts[1]
		}
		out += example(strings.TrimSpace(line))
	}
	return out
}

func comment(said string) string {
	const start = indent + "# "
	return start + strings.Join(wrap.Fill("", strings.Fields(said), 0, wrap.Width-len(start)), "\n"+start) + "\n"
}

// example fits a shell command to the width, so that it can still be pasted. It breaks the line with
// a backslash, but not between a flag and its value.
func example(command string) string {
	if said, is := strings.CutPrefix(command, "# "); is {
		return comment(said)
	}
	if columns(indent+command) <= wrap.Width {
		return indent + command + "\n"
	}
	const room = wrap.Width - len(` \`)
	var words []string
	afterFlag := false
	for _, word := range shellWord().FindAllString(command, -1) {
		if last := len(words) - 1; afterFlag && word[0] != '-' && columns(indent+indent+words[last]+" "+word) <= room {
			words[last] += " " + word
		} else {
			words = append(words, word)
		}
		afterFlag = word[0] == '-'
	}
	return strings.Join(wrap.Fill(indent, words, 2*len(indent), room), " \\\n") + "\n"
}
