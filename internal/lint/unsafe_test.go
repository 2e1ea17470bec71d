package lint

import (
	"go/ast"
	"testing"
)

// mayUseUnsafe lists the production files that may import unsafe, and why.
var mayUseUnsafe = map[string]string{
	"internal/streamfiles/large.go":         "a weak pointer can name only the first byte of a slice",
	"internal/host/files/syncdata_linux.go": "passes structs to io_submit(2), which golang.org/x/sys does not wrap",
}

// mayReflect lists the packages that may use package reflect for more than DeepEqual, and why.
var mayReflect = map[string]string{
	"tables":       "converts the tables of any codec",
	"httpserver":   "converts between AMQP tables and JSON",
	"protobuf":     "creates messages of the caller's type",
	"protocolconf": "finds the exported field of broker.Config that holds an address",
	"setting":      "tells errors.Join from fmt.Errorf with several causes",
}

// The packages unsafe and reflect can reach a library's private fields, which any new version of the
// library may change.
func TestUnsafeAndReflectStayWhereTheyAreAllowed(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || within(s.room, testHelpers...) {
			continue
		}
		imports := importNames(s)
		for _, spec := range s.file.Imports {
			if spec.Path.Value == `"unsafe"` && mayUseUnsafe[s.path] == "" {
				t.Errorf("%s imports unsafe: use a public API, or give the reason in mayUseUnsafe", s.path)
			}
		}
		for node := range ast.Preorder(s.file) {
			use, ok := node.(*ast.SelectorExpr)
			if !ok || use.Sel.Name == "DeepEqual" || mayReflect[s.file.Name.Name] != "" {
				continue
			}
			if from, ok := use.X.(*ast.Ident); ok && imports[from.Name] == "reflect" {
				t.Errorf("%s: reflect.%s: use a public API, or give the reason in mayReflect", s.position(use), use.Sel.Name)
			}
		}
	}
}
