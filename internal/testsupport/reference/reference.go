// Package reference keeps the generated pages of docs/reference current. The package that owns the
// facts builds its page in a test named TestTheReferenceIsCurrent. That test fails if the committed page
// differs, and `make generate` runs it with -update, which writes the page.
package reference

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var update = flag.Bool("update", false, "write the generated page of docs/reference")

// Page is a Markdown page under construction.
type Page struct{ blocks []string }

// New begins a page. The source says where a contributor changes its content.
func New(title, source string) *Page {
	p := &Page{}
	p.Add("# %s", title)
	p.Add("*`make generate` writes this page from %s. Don't edit it by hand.*", source)
	return p
}

// Add appends a heading or a paragraph.
func (p *Page) Add(format string, args ...any) {
	p.blocks = append(p.blocks, fmt.Sprintf(format, args...))
}

// Table appends a table, unless it has no rows. It leaves out the columns that are empty in every row.
func (p *Page) Table(header []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	lines := slices.Concat([][]string{header, slices.Repeat([]string{"---"}, len(header))}, rows)
	text := slices.Repeat([]string{"|"}, len(lines))
	for column := range header {
		if !slices.ContainsFunc(rows, func(row []string) bool { return row[column] != "" }) {
			continue
		}
		for i, line := range lines {
			text[i] += strings.TrimRight(" "+strings.ReplaceAll(line[column], "|", `\|`), " ") + " |"
		}
	}
	p.blocks = append(p.blocks, strings.Join(text, "\n"))
}

// Check compares the page with the file at path. With -update, it writes the file first.
func (p *Page) Check(t testing.TB, path string) {
	t.Helper()
	CheckFile(t, path, strings.Join(p.blocks, "\n\n")+"\n")
}

// CheckFile is Page.Check for any generated text.
func CheckFile(t testing.TB, path, want string) {
	t.Helper()
	if *update {
		testsupport.Must(t, os.WriteFile(path, []byte(want), 0o644))
	}
	got, err := os.ReadFile(path)
	testsupport.Must(t, err)
	if string(got) != want {
		t.Errorf("%s differs from its source: run `make generate` and commit the file", path)
	}
}

// Code formats words as code, with commas between them. It skips empty words.
func Code(words ...string) string {
	var spans []string
	for _, word := range words {
		if word != "" {
			spans = append(spans, "`"+word+"`")
		}
	}
	return strings.Join(spans, ", ")
}

// Text escapes the characters of a help text that Markdown would take for markup.
var Text = strings.NewReplacer(`\`, `\\`, "*", `\*`, "<", `\<`).Replace
