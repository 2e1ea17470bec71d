package planted

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
)

// Compiling a broker takes far longer than most tests. So all bugs are compiled into the same programs, and a
// variable switches one on. A function with a bug begins with a faulty copy of itself:
//
//	func add(a, b int) int {if plantedBug == "name" { return func(a, b int) int {
//		return a - b
//	}(a, b) }
//		return a + b
//	}
//
// A bug that changes more than one function's body has no switch, and is compiled on its own.

// switchVariable holds the name of the bug that is on. Package isolate keeps variables with this prefix.
const switchVariable = "MIRRORMQ_TEST_PLANTED"

// switchFile is added to each package that has a bug.
const switchFile = `package %s

import "os"

var plantedBug = os.Getenv(%q)
`

// insertion is a text that goes into a file of a package.
type insertion struct {
	pkg    string
	offset int
	text   string
}

// switchAll returns the files that have the bugs behind their switches, by their paths from the root. It also
// returns the names of those bugs.
func switchAll(root string, bugs []bug) (files map[string]string, switched map[string]bool) {
	files, switched = make(map[string]string), make(map[string]bool)
	insertions := make(map[string][]insertion)
	for _, b := range bugs {
		source, _ := readText(filepath.Join(root, b.file))
		faulty, err := b.apply(root)
		if err != nil || strings.HasSuffix(b.file, "_test.go") {
			continue // Its own trial reports the error.
		}
		if in, ok := faultyCopy(b.name, source, faulty); ok {
			switched[b.name] = true
			insertions[b.file] = append(insertions[b.file], in)
			files[b.file] = source
			files[filepath.Join(filepath.Dir(b.file), "planted_switch.go")] = fmt.Sprintf(switchFile, in.pkg, switchVariable)
		}
	}
	for path, list := range insertions {
		slices.SortStableFunc(list, func(a, b insertion) int { return cmp.Compare(b.offset, a.offset) }) // The last goes first.
		for _, in := range list {
			files[path] = files[path][:in.offset] + in.text + files[path][in.offset:]
		}
	}
	return files, switched
}

// faultyCopy returns the switch for a bug, if the two sources differ only in the body of one function.
func faultyCopy(name, source, faulty string) (insertion, bool) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, "", faulty, parser.SkipObjectResolution)
	if err != nil {
		return insertion{}, false
	}
	offset := positions.File(file.Pos()).Offset
	text := func(n ast.Node) string { return faulty[offset(n.Pos()):offset(n.End())] }
	for _, declaration := range file.Decls {
		f, isFunction := declaration.(*ast.FuncDecl)
		if !isFunction || f.Body == nil {
			continue
		}
		begin, end := offset(f.Body.Lbrace)+1, offset(f.Body.Rbrace)
		if strings.HasPrefix(source, faulty[:begin]) && strings.HasSuffix(source, faulty[end:]) {
			return insertion{file.Name.Name, begin, fmt.Sprintf("if plantedBug == %q { %s };", name, callOfCopy(f, text))}, true
		}
	}
	return insertion{}, false
}

// callOfCopy returns statements that run a function's body as a literal, and then return. A plain block would
// not do: in there, := would hide the function's parameters and results instead of setting them.
func callOfCopy(f *ast.FuncDecl, text func(ast.Node) string) string {
	var parameters, arguments []string
	for _, field := range f.Type.Params.List {
		for _, name := range field.Names {
			argument := name.Name
			if _, isVariadic := field.Type.(*ast.Ellipsis); isVariadic {
				argument += "..."
			}
			if name.Name != "_" {
				parameters = append(parameters, name.Name+" "+text(field.Type))
				arguments = append(arguments, argument)
			}
		}
	}
	head := "func(" + strings.Join(parameters, ", ") + ")"
	tail := text(f.Body) + "(" + strings.Join(arguments, ", ") + ")"
	if f.Type.Results == nil {
		return head + " " + tail + "; return"
	}
	return "return " + head + " " + text(f.Type.Results) + " " + tail
}
