package lint

import (
	"go/ast"
	"regexp"
	"strings"
	"testing"
)

// A user may have only the program, so a path into the repository is of no use in a message.
func TestMessagesNameTheManualsPagesByTitle(t *testing.T) {
	pages := map[string]string{}
	for _, p := range markdownPages(t) {
		if title := heading.FindStringSubmatch(p.text); title != nil {
			pages[title[1]] = p.text
		}
	}
	pagePath := regexp.MustCompile(`docs/\S+\.md`)
	reference := regexp.MustCompile(`(?:"([^"]+)" under )?(?:"([^"]+)" )?in the manual`)
	for _, s := range sources(t) {
		if s.test || within(s.room, harness...) || within(s.room, testHelpers...) {
			continue
		}
		ast.Inspect(s.file, func(node ast.Node) bool {
			text, isString := stringValue(node)
			if isString && strings.Contains(text, " ") && pagePath.MatchString(text) {
				t.Errorf(`%s names a page by its path: give the remedy, and add: see "Heading" under "Title" in the manual`, s.position(node))
			}
			if isString && strings.Contains(text, "in the manual") {
				match := reference.FindStringSubmatch(text)
				page, exists := pages[match[2]]
				if !exists || (match[1] != "" && !hasAnchor(page, anchorOf(match[1]))) {
					t.Errorf("%s: want the title of a page, and one of its headings, in: %s", s.position(node), match[0])
				}
			}
			return !isString
		})
	}
}
