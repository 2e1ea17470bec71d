package lint

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

// oldFormats lists the names that only the data of releases before the last one need. They may stand in the files
// old_*.go, and in the given files, which hold the tables of all ops.
var oldFormats = []struct {
	room   string // the package that declares the names
	names  []string
	tables []string
}{
	{
		room:   "queue",
		names:  []string{"Drop", "Seal", "TakeOver", "Depart", "Relocated", "Carried", "DelayedArrived", "Abandon", "SettleRelocated"},
		tables: []string{"codec.go", "decode.go", "apply.go", "repeat.go", "retry.go", "tail.go"},
	},
	{room: "queue", names: []string{"AppendDepart", "AppendRelocated", "AppendDelayedArrived"}},
	{room: "internal/model/topology", names: []string{"opDeleteVolatile", "deleteVolatile"}, tables: []string{"ops.go"}},
}

func TestOldOpsStayInTheirFiles(t *testing.T) {
	for _, s := range sources(t) {
		file := path.Base(s.path)
		if s.test || strings.HasPrefix(file, "old_") || within(s.room, testHelpers...) {
			continue
		}
		for _, old := range oldFormats {
			if s.room == old.room && slices.Contains(old.tables, file) {
				continue
			}
			eachNameOf(s, old.room, func(name *ast.Ident) {
				if slices.Contains(old.names, name.Name) {
					t.Errorf("%s: only old data need %s, so it belongs in a file old_*.go", s.position(name), name.Name)
				}
			})
		}
	}
}

// eachNameOf visits the identifiers of a file that may be top-level names of the package in a directory.
func eachNameOf(s source, room string, visit func(*ast.Ident)) {
	imports := importNames(s)
	var walk func(ast.Node) bool
	walk = func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.SelectorExpr:
			if x, ok := node.X.(*ast.Ident); ok && imports[x.Name] == module+"/"+room {
				visit(node.Sel)
			}
			ast.Inspect(node.X, walk)
			return false
		case *ast.Field:
			ast.Inspect(node.Type, walk)
			return false
		case *ast.Ident:
			if s.room == room {
				visit(node)
			}
		}
		return true
	}
	ast.Inspect(s.file, walk)
}
