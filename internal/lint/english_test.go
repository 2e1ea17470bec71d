package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// wordingRules match phrases that make a sentence hard to read. The first submatch is the phrase.
var wordingRules = []struct {
	pattern *regexp.Regexp
	advice  string
	// If this field is true, questions are exempt from the rule.
	questions bool
}{
	// A capital letter marks the start of a sentence, also in a heading, list item or table cell.
	{regexp.MustCompile(`(?:^|[\s*"(\[|])(Who|Whoever|Whom|What|Whatever|Where)(?:'s)?\s`), "begin with the subject, or ask a question", true},
	{regexp.MustCompile(`(?i)\b(is\s+that\s+of|are\s+those\s+of)\b`), "name the noun", false},
	{regexp.MustCompile(`(?i)\b((?:is|are)\s+to\s+be)\b`), "write must, should or will", false},
	{regexp.MustCompile(`\b(He|His)\s|\s(he|him|his|himself)(?:$|[\s.,;:!?)'])`), "write it, or name the noun", false},
}

var (
	codeSpan    = regexp.MustCompile("`[^`\n]+`")
	sentenceEnd = regexp.MustCompile(`[.!?][*")]*(?:\s|$)|\?\]|\n\s*\n|\|`)
)

// finding is a rejected phrase and its line.
type finding struct {
	line           int
	phrase, advice string
}

// checkWording returns the rejected phrases of a text that starts at the given line. A phrase may
// span lines. Code in backquotes is exempt.
func checkWording(text string, line int) (found []finding) {
	text = codeSpan.ReplaceAllString(text, "code")
	for _, rule := range wordingRules {
		for _, match := range rule.pattern.FindAllStringSubmatchIndex(text, -1) {
			match = slices.DeleteFunc(match, func(offset int) bool { return offset < 0 }) // unused alternatives
			start, end := match[2], match[3]
			if rule.questions && strings.HasPrefix(sentenceEnd.FindString(text[end:]), "?") {
				continue
			}
			phrase := strings.Join(strings.Fields(text[start:end]), " ")
			found = append(found, finding{line + strings.Count(text[:start], "\n"), phrase, rule.advice})
		}
	}
	return found
}

// checkGoWording checks the comments and strings of a file.
func checkGoWording(fileset *token.FileSet, file *ast.File) (found []finding) {
	for _, group := range file.Comments {
		var lines []string
		for _, comment := range group.List {
			lines = append(lines, comment.Text[len("//"):])
		}
		found = append(found, checkWording(strings.Join(lines, "\n"), fileset.Position(group.Pos()).Line)...)
	}
	ast.Inspect(file, func(node ast.Node) bool {
		text, isString := stringValue(node)
		if isString && strings.Contains(text, " ") {
			found = append(found, checkWording(text, fileset.Position(node.Pos()).Line)...)
		}
		return !isString
	})
	return found
}

// stringValue returns the value of a string literal, or of a concatenation of string literals.
func stringValue(node ast.Node) (text string, ok bool) {
	switch node := node.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(node.Value)
		return text, err == nil && node.Kind == token.STRING
	case *ast.BinaryExpr:
		left, leftOK := stringValue(node.X)
		right, rightOK := stringValue(node.Y)
		return left + right, leftOK && rightOK && node.Op == token.ADD
	}
	return "", false
}

func TestProseIsPlainEnglish(t *testing.T) {
	report := func(path string, found []finding) {
		for _, f := range found {
			t.Errorf("%s:%d: %q: %s", path, f.line, f.phrase, f.advice)
		}
	}
	for _, s := range sources(t) {
		if !s.made && s.path != "internal/lint/english_test.go" { // This file holds the bad examples.
			report(s.path, checkGoWording(s.fileset, s.file))
		}
	}
	for _, p := range markdownPages(t) {
		report(p.path, checkWording(p.text, 1))
	}
}

func TestWordingRules(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"Who leads does it.", "1 Who"},
		{"It ends.\nWhoever waits is told.", "2 Whoever"},
		{"- **Whom it asks.**", "1 Whom"},
		{"| Whatever waits | why? |", "1 Whatever"},
		{"## Where to look\n\nIs it here?", "1 Where"},
		{"What waits is sent. Why?", "1 What"},
		{"What happens in doc.go\nwhen a leader fails?", ""},
		{"[Where is it sent?](#confirm)", ""},
		{"It logs what failed, and where. Whole files stay.", ""},
		{"ErrFull is that\n  of a full queue.", "1 is that of"},
		{"The ids are those of voters.", "1 are those of"},
		{"a queue that there is to be", "1 is to be"},
		{"Copies\nare to\nbe closed.", "2 are to be"},
		{"The aim is to begin, and for this to be quick.", ""},
		{"He waits until we tell him.", "1 He, 1 him"},
		{"as he closes his channel", "1 he, 1 his"},
		{"the history of this shim", ""},
		{"`Where x` and Filter.Where are code.", ""},
	} {
		if got := describeFindings(checkWording(c.text, 1)); got != c.want {
			t.Errorf("the findings in %q are %q, want %q", c.text, got, c.want)
		}
	}
}

func TestWordingIsCheckedInCommentsAndStrings(t *testing.T) {
	const code = `package p
// ErrFull is that
// of a full queue.
var a = "it is to " +
	"be sent"
var his = f("he", "What waits: " + a) /* Ask him. */
`
	fileset := token.NewFileSet()
	file, err := parser.ParseFile(fileset, "p.go", code, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	const want = "2 is that of, 6 him, 4 is to be, 6 What"
	if got := describeFindings(checkGoWording(fileset, file)); got != want {
		t.Errorf("the findings are %q, want %q", got, want)
	}
}

func describeFindings(found []finding) string {
	var parts []string
	for _, f := range found {
		parts = append(parts, strconv.Itoa(f.line)+" "+f.phrase)
	}
	return strings.Join(parts, ", ")
}
