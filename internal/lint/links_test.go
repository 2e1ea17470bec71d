package lint

import (
	"cmp"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/mirrormq/mirrormq/internal/testsupport"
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

// anchorOf returns the anchor that GitHub derives from a heading.
func anchorOf(title string) string {
	return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
}

// hasAnchor reports whether a page has the given anchor, either explicitly or as a heading from which
// GitHub derives that anchor.
func hasAnchor(text, anchor string) bool {
	text = codeBlock.ReplaceAllString(text, "")
	for _, match := range heading.FindAllStringSubmatch(text, -1) {
		if anchorOf(match[1]) == anchor {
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
		if err != nil || (anchor != "" && !hasAnchor(string(text), anchor)) {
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

func TestTheIndexLinksToEveryPage(t *testing.T) {
	const index = "docs/README.md"
	text, err := fs.ReadFile(os.DirFS(root), index)
	testsupport.Must(t, err)
	linked := map[string]bool{index: true}
	for _, match := range link.FindAllStringSubmatch(string(text), -1) {
		file, _, _ := strings.Cut(match[1], "#")
		linked[path.Join("docs", file)] = true
	}
	for _, p := range markdownPages(t) {
		if within(p.path, "docs") && !linked[p.path] {
			t.Errorf("want a link to %s in %s", p.path, index)
		}
	}
}

// Messages, comments and scripts name a page by its path. An anchor may follow it, or `"Heading" in` may precede it.
func TestPagesNamedInCodeExist(t *testing.T) {
	tracked, err := exec.CommandContext(t.Context(), "git", "-C", root, "ls-files", "-z").Output()
	if err != nil {
		testsupport.Impossible(t, "git can't list the files: "+err.Error())
	}
	files := os.DirFS(root)
	named := regexp.MustCompile(`(?:"([^"\\\n]+)\\?" in )?\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	for name := range strings.SplitSeq(string(tracked), "\x00") {
		text, _ := fs.ReadFile(files, name)                                   // A deleted file names nothing.
		if path.Ext(name) == ".md" || name == "internal/lint/links_test.go" { // This file holds the bad examples.
			continue
		}
		for line := range strings.Lines(string(text)) {
			if !strings.Contains(line, "docs/") { // This is much faster than the regexp.
				continue
			}
			for _, match := range named.FindAllStringSubmatch(line, -1) {
				page, err := fs.ReadFile(files, match[2])
				if anchor := cmp.Or(match[3], anchorOf(match[1])); err != nil || (anchor != "" && !hasAnchor(string(page), anchor)) {
					t.Errorf("%s names %s, which does not exist", name, match[0])
				}
			}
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
