package lint

import (
	"go/ast"
	"strconv"
	"strings"
	"testing"
)

// banned describes a call that is forbidden in some files.
type banned struct {
	pkg, name string // The name "*" matches every name that starts with banned.prefix.
	prefix    string
	where     func(source) bool
	why       string
}

// programs lists the user-facing packages, which may print and exit.
var programs = []string{"cli", "bench", "internal/wire/amqp/gen", "internal/host/launch/with", "internal/lint"}

func everywhere(source) bool     { return true }
func inTests(s source) bool      { return s.test }
func inProduction(s source) bool { return !s.test }
func outsidePrograms(s source) bool {
	return !s.test && !within(s.room, programs...) && s.file.Name.Name != "main"
}
func outsideMain(s source) bool {
	return !s.test && s.file.Name.Name != "main" && !within(s.room, testHelpers...)
}

var calls = []banned{
	{pkg: "time", name: "Sleep", where: inTests, why: "wait for the condition, or use synctest"},
	{pkg: "fmt", name: "*", prefix: "Print", where: outsidePrograms, why: "use the injected logger or a writer"},
	{pkg: "os", name: "Exit", where: outsideMain, why: "return an error; only main exits"},
	{pkg: "log", name: "*", prefix: "Fatal", where: everywhere, why: "return an error; only main exits"},
	{pkg: "log", name: "*", prefix: "Print", where: inProduction, why: "use the injected *slog.Logger"},
	{pkg: "runtime", name: "SetFinalizer", where: everywhere, why: "close resources explicitly"},
}

// pureCalls are forbidden in packages that take time as an argument.
var pureCalls = []banned{
	{pkg: "time", name: "Now"}, {pkg: "time", name: "Since"}, {pkg: "time", name: "Sleep"},
	{pkg: "time", name: "*", prefix: "New"}, {pkg: "time", name: "After"}, {pkg: "time", name: "AfterFunc"},
}

func TestNoBannedCallsAreUsed(t *testing.T) {
	for _, s := range sources(t) {
		imports := importNames(s)
		ast.Inspect(s.file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.SelectorExpr:
				checkSelector(t, s, imports, node)
			case *ast.CallExpr:
				checkPanic(t, s, node)
			case *ast.GoStmt:
				if _, isPure := pure[s.room]; isPure && !s.test {
					t.Errorf("%s: package %s must stay pure, so it may not start a goroutine", s.position(node), s.room)
				}
			}
			return true
		})
	}
}

// importNames returns the local names of a file's imports.
func importNames(s source) map[string]string {
	names := map[string]string{}
	for _, spec := range s.file.Imports {
		imported, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			continue
		}
		name := imported[strings.LastIndexByte(imported, '/')+1:]
		if spec.Name != nil {
			name = spec.Name.Name
		}
		names[name] = imported
	}
	return names
}

// This map holds the import path of each package that appears in the rules.
var standard = map[string]string{
	"time": "time", "fmt": "fmt", "os": "os", "log": "log", "runtime": "runtime",
}

func (b banned) matches(imports map[string]string, node *ast.SelectorExpr) bool {
	identifier, ok := node.X.(*ast.Ident)
	if !ok || imports[identifier.Name] != standard[b.pkg] {
		return false
	}
	return b.name == node.Sel.Name || (b.name == "*" && strings.HasPrefix(node.Sel.Name, b.prefix))
}

func checkSelector(t *testing.T, s source, imports map[string]string, node *ast.SelectorExpr) {
	t.Helper()
	for _, b := range calls {
		if b.where(s) && b.matches(imports, node) {
			t.Errorf("%s: %s.%s: %s", s.position(node), b.pkg, node.Sel.Name, b.why)
		}
	}
	if _, isPure := pure[s.room]; !isPure || s.test {
		return
	}
	for _, b := range pureCalls {
		if b.matches(imports, node) {
			t.Errorf("%s: %s.%s: package %s must stay pure, so it must take the time as an argument", s.position(node), b.pkg, node.Sel.Name, s.room)
		}
	}
}

// checkPanic requires each panic to have a message with the relevant values. It rejects panic(nil),
// panic(err) and panic("").
func checkPanic(t *testing.T, s source, call *ast.CallExpr) {
	t.Helper()
	identifier, ok := call.Fun.(*ast.Ident)
	if !ok || identifier.Name != "panic" || s.test || len(call.Args) != 1 {
		return
	}
	switch argument := call.Args[0].(type) {
	case *ast.Ident:
		if argument.Name != "err" && argument.Name != "nil" {
			return
		}
		t.Errorf("%s: panic(%s): say which invariant is broken, with the values", s.position(call), argument.Name)
	case *ast.BasicLit:
		if len(argument.Value) <= 2 {
			t.Errorf("%s: panic without a message", s.position(call))
		}
	}
}
