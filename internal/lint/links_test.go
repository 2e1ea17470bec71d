package lint

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// markdownPage is a Markdown file. Its path is slash-separated and relative to the root.
type markdownPage struct{ path, text string }

// markdownPages reads the repository's own Markdown files.
func markdownPages(t *testing.T) (pages []markdownPage) {
	t.Helper()
	files := os.DirFS(root)
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() && (entry.Name()[0] == '.' || slices.Contains([]string{"testdata", "node_modules", "data", "dist"}, entry.Name())) {
			return fs.SkipDir
		}
		if path.Ext(name) != ".md" {
			return nil
		}
		text, err := fs.ReadFile(files, name)
		pages = append(pages, markdownPage{name, string(text)})
		return err
	})
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d Markdown files (%v), want at least one and no error", len(pages), err)
	}
	return pages
}

var (
	codeBlock   = regexp.MustCompile("(?s)```.*?```")
	link        = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

// hasAnchor reports whether a page has the given anchor, either explicitly or as a heading from which
// GitHub derives that anchor.
func hasAnchor(text, anchor string) bool {
	text = codeBlock.ReplaceAllString(text, "")
	for _, match := range heading.FindAllStringSubmatch(text, -1) {
		if strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(match[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return strings.Contains(text, `<a id="`+anchor+`">`)
}

// brokenLinks returns a page's relative links that point to a missing file or anchor.
func brokenLinks(files fs.FS, p markdownPage) (broken []string) {
	prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(p.text, ""), "code")
	for _, match := range link.FindAllStringSubmatch(prose, -1) {
		if strings.Contains(match[1], ":") {
			continue
		}
		file, anchor, _ := strings.Cut(match[1], "#")
		target := p.path
		if file != "" {
			target = path.Join(path.Dir(p.path), file)
		}
		_, err := fs.Stat(files, target)
		text, _ := fs.ReadFile(files, target) // A directory has no text, and so no anchors.
		if err != nil || anchor != "" && !hasAnchor(string(text), anchor) {
			broken = append(broken, match[1])
		}
	}
	return broken
}

func TestLinksResolve(t *testing.T) {
	for _, p := range markdownPages(t) {
		for _, target := range brokenLinks(os.DirFS(root), p) {
			t.Errorf("%s links to %s, which does not exist", p.path, target)
		}
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	files := fstest.MapFS{"docs/a.md": {Data: []byte("## A broker's log\n<a id=\"old\"></a>\n```\n# comment\n```\n")}}
	for text, want := range map[string]int{
		"[x](a.md) [x](../docs) [x](https://example.org/b.md)": 0,
		"[x](#a-brokers-log) [x](a.md#old) `F[T](x)`":          0,
		"[x](b.md) [`x`](a.md#new) [x](#comment)":              3,
	} {
		if got := brokenLinks(files, markdownPage{"docs/a.md", text}); len(got) != want {
			t.Errorf("the broken links in %q are %q, want %d", text, got, want)
		}
	}
}

// Pages refer to code as `dir/file.go`, optionally followed by a colon and a list of functions.
func TestCodeNamedInDocsExists(t *testing.T) {
	reference := regexp.MustCompile("`(\\w+/[\\w/]+\\.(?:go|tsx))`(: `\\w+`(?:, `\\w+`)*)?")
	for _, p := range markdownPages(t) {
		if !within(p.path, "docs") {
			continue
		}
		for _, match := range reference.FindAllStringSubmatch(p.text, -1) {
			code, err := fs.ReadFile(os.DirFS(root), match[1])
			if err != nil {
				t.Errorf("%s names a file that can't be read: %v", p.path, err)
				continue
			}
			for _, name := range codeSpan.FindAllString(match[2], -1) {
				if !regexp.MustCompile(`(?m)^func (\([^)]*\) )?` + strings.Trim(name, "`") + `\b`).Match(code) {
					t.Errorf("%s names the function %s, which is not in %s", p.path, name, match[1])
				}
			}
		}
	}
}
