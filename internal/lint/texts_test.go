package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"slices"
	"testing"
)

// foreignTexts is the one file of a package that may read the texts of other programs and of our older releases.
const foreignTexts = "foreign_texts.go"

// mayReadTexts lists the functions that read an error's text, but learn no cause from it.
var mayReadTexts = map[string]string{
	"internal/wire/amqp/error.go Error.Reason":  "takes off the code's name that the constructor has put on",
	"cli/internal/diagnose/diagnose.go explain": "does not print the same sentence twice",
}

// An error's text quotes names that users choose, and anybody may reword it. So code reads an error's kind.
func TestNoCodeReadsTheTextOfAnError(t *testing.T) {
	used := map[string]bool{}
	for _, s := range sources(t) {
		if s.test || s.made || path.Base(s.path) == foreignTexts || within(s.room, testHelpers...) || within(s.room, harness...) {
			continue
		}
		for _, declaration := range s.file.Decls {
			place := s.path
			if function, is := declaration.(*ast.FuncDecl); is {
				place += " " + functionName(function)
			}
			for _, reading := range textReadings(declaration) {
				if mayReadTexts[place] != "" {
					used[place] = true
					continue
				}
				t.Errorf("%s reads an error's text: use errors.Is or a kind, or match another program's text in %s",
					s.position(reading), foreignTexts)
			}
		}
	}
	for place := range mayReadTexts {
		if !used[place] {
			t.Errorf("%s reads no error's text: remove it from mayReadTexts", place)
		}
	}
}

var (
	// searches matches the functions of the packages strings and bytes that look for words.
	searches = regexp.MustCompile(`^(Contains|HasPrefix|HasSuffix|Cut|TrimPrefix|TrimSuffix|Index|LastIndex|EqualFold|Equal|Count)`)
	// matches matches the methods of a regular expression that look for words.
	matches = regexp.MustCompile(`^(MatchString|Find(All)?String.*)$`)
	// refusals lists the usual names of variables that hold a refusal. Many other types have a field Text too.
	refusals = []string{"e", "err", "refusal", "refused", "reply"}
)

// textReadings returns the searches and comparisons of errors' texts in a declaration. It knows no types, and
// follows a text through variables, but not into other functions.
func textReadings(declaration ast.Node) []ast.Node {
	var readings []ast.Node
	texts := errorTexts{}
	for node := range ast.Preorder(declaration) {
		found := false
		switch node := node.(type) {
		case *ast.AssignStmt:
			texts.assign(node)
		case *ast.CallExpr:
			found = isSearch(node) && slices.ContainsFunc(node.Args, texts.has)
		case *ast.BinaryExpr:
			isComparison := node.Op == token.EQL || node.Op == token.NEQ
			found = isComparison && (texts.compares(node.X, node.Y) || texts.compares(node.Y, node.X))
		case *ast.SwitchStmt:
			found = texts.switchesOn(node)
		}
		if found {
			readings = append(readings, node)
		}
	}
	return readings
}

func isSearch(call *ast.CallExpr) bool {
	from, name := selection(call.Fun)
	return ((from == "strings" || from == "bytes") && searches.MatchString(name)) || matches.MatchString(name)
}

// selection returns the parts of "from.name". It returns "" for a part that is no identifier.
func selection(e ast.Expr) (from, name string) {
	selector, is := e.(*ast.SelectorExpr)
	if !is {
		return "", ""
	}
	if identifier, is := selector.X.(*ast.Ident); is {
		from = identifier.Name
	}
	return from, selector.Sel.Name
}

// errorTexts holds the names of the variables that hold an error's text.
type errorTexts map[string]bool

func (texts errorTexts) assign(statement *ast.AssignStmt) {
	if len(statement.Lhs) != len(statement.Rhs) {
		return
	}
	for i, target := range statement.Lhs {
		if variable, is := target.(*ast.Ident); is && texts.has(statement.Rhs[i]) {
			texts[variable.Name] = true
		}
	}
}

// has reports whether an expression is an error's text, or a converted or trimmed copy of one.
func (texts errorTexts) has(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return texts[e.Name]
	case *ast.SelectorExpr:
		from, name := selection(e)
		return name == "Reason" || name == "ReplyText" || (name == "Text" && slices.Contains(refusals, from))
	case *ast.CallExpr:
		from, name := selection(e.Fun)
		if (name == "Reason" || name == "Error") && len(e.Args) == 0 {
			return true
		}
		_, isConversion := e.Fun.(*ast.ArrayType)
		isCopy := isConversion || (from == "strings" && slices.Contains([]string{"ToLower", "ToUpper", "TrimSpace"}, name))
		return isCopy && texts.has(e.Args[0])
	}
	return false
}

// compares reports whether a is an error's text, and is compared with words. A field Reason may also hold a code
// or a constant, so only a literal counts as words there.
func (texts errorTexts) compares(a, b ast.Expr) bool {
	if !texts.has(a) {
		return false
	}
	if words, isLiteral := stringValue(b); isLiteral {
		return words != ""
	}
	_, isCall := a.(*ast.CallExpr)
	return isCall
}

func (texts errorTexts) switchesOn(statement *ast.SwitchStmt) bool {
	if assignment, is := statement.Init.(*ast.AssignStmt); is {
		texts.assign(assignment)
	}
	for _, clause := range statement.Body.List {
		for _, value := range clause.(*ast.CaseClause).List {
			if texts.compares(statement.Tag, value) {
				return true
			}
		}
	}
	return false
}

func TestReadingsOfTextsAreFound(t *testing.T) {
	reads := map[string]bool{
		`_ = strings.Contains(err.Error(), "limit")`:                  true,
		`_ = strings.HasPrefix(f(x).Error(), "limit")`:                true,
		`_ = strings.HasSuffix(refusal.Reason, "in use")`:             true,
		`_, _, _ = strings.Cut(e.Text, " - ")`:                        true,
		`_ = strings.TrimPrefix(refusal.Reason(), "no ")`:             true,
		`_ = strings.Index(err.Error(), ":")`:                         true,
		`_ = strings.Contains(strings.ToLower(err.Error()), "x")`:     true,
		`_ = bytes.Contains([]byte(err.Error()), x)`:                  true,
		`_ = pattern.MatchString(err.Error())`:                        true,
		`_ = pattern.FindStringSubmatch(m.ReplyText)`:                 true,
		`text := err.Error(); _ = strings.Contains(text, "x")`:        true,
		`_ = err.Error() == other.Error()`:                            true,
		`_ = last != err.Error()`:                                     true,
		`_ = "shutdown" == reply.Reason`:                              true,
		`switch err.Error() { case "x": }`:                            true,
		`switch text := err.Error(); text { case "x": }`:              true,
		`switch t := e.Error(); { case strings.Contains(t, "x"): }`:   true,
		`_ = errors.Is(err, ErrFull) && amqp.KindOf(err) == KindFull`: false,
		`_ = "failed: " + err.Error()`:                                false,
		`_ = strings.Split(err.Error(), "\n")`:                        false,
		`_ = strings.Contains(name, "limit")`:                         false,
		`_ = strings.Contains(token.Text, "x")`:                       false,
		`_ = link.Reason != ""`:                                       false,
		`_ = packet.Reason == mqtt.Success`:                           false,
		`switch packet.Reason { case mqtt.Success: }`:                 false,
	}
	for statement, want := range reads {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() { "+statement+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(textReadings(file)) > 0; got != want {
			t.Errorf("%s: reads a text: %v, want %v", statement, got, want)
		}
	}
}
