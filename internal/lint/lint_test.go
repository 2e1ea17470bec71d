// Package lint checks our own rules for source and docs: allowed imports, the
// length of files and functions, forbidden calls, wording and links. The rules
// are tests, so they can't be skipped.
package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/mirrormq/mirrormq"

// root is the repository, seen from this package's directory.
const root = "../.."

// source is one parsed Go file.
type source struct {
	path    string // slash-separated, from the root: "queue/machine.go"
	room    string // its directory: "queue", "internal/wire/amqp"
	test    bool
	made    bool // generated, so exempt from the rules on length and wording
	lines   int
	file    *ast.File
	fileset *token.FileSet
}

// position returns a node's location for a message: "queue/machine.go:12".
func (s source) position(node ast.Node) string {
	return s.path + ":" + itoa(s.fileset.Position(node.Pos()).Line)
}

// sources returns every Go file of the repository. All tests share the result, so none may change it.
func sources(t *testing.T) []source {
	t.Helper()
	all, err := parseAllOnce()
	if err != nil {
		t.Fatal(err)
	}
	return all
}

var parseAllOnce = sync.OnceValues(parseAll)

func parseAll() ([]source, error) {
	var all []source
	err := filepath.WalkDir(root, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			if skip := entry.Name(); skip == "testdata" || (len(skip) > 2 && skip[0] == '.') {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		s, err := parse(name)
		all = append(all, s)
		return err
	})
	return all, err
}

// fileset is shared, because the type checker needs distinct positions for the files of a package.
var fileset = token.NewFileSet()

func parse(name string) (source, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return source{}, err
	}
	relative, err := filepath.Rel(root, name)
	if err != nil {
		return source{}, err
	}
	file, err := parser.ParseFile(fileset, name, text, parser.ParseComments)
	if err != nil {
		return source{}, err
	}
	slashed := filepath.ToSlash(relative)
	return source{
		path: slashed, room: path.Dir(slashed), file: file, fileset: fileset,
		test:  strings.HasSuffix(slashed, "_test.go"),
		made:  ast.IsGenerated(file),
		lines: strings.Count(string(text), "\n"),
	}, nil
}

// within reports whether a directory (room) is in a list of directories (rooms), or lies below one.
func within(room string, rooms ...string) bool {
	for _, r := range rooms {
		if room == r || strings.HasPrefix(room, r+"/") {
			return true
		}
	}
	return false
}
