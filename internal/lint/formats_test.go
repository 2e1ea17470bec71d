package lint

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const formatsPage = "docs/formats.md"

// format is a row of a table in formatsPage.
type format struct {
	name, constant, value string
	files                 []string // the first one has the constant
}

// noFormats lists constants that are named like format versions, but are not format versions.
var noFormats = map[string]bool{
	"broker/internal/protocol/amqp091server/handshake.go CompatibleVersion": true,
	"broker/internal/protocol/amqp10server/server.go CompatibleVersion":     true,
	"broker/version.go Version": true,
}

func TestFormatConstantsMatchTheDocs(t *testing.T) {
	constants := constantsByFile(t)
	listed := map[string]bool{}
	for _, f := range readFormats(t) {
		for _, file := range f.files {
			if _, err := os.Stat(filepath.Join(root, file)); err != nil {
				t.Errorf("%s: %s: %v", formatsPage, f.name, err)
			}
		}
		if f.constant == "" {
			continue
		}
		at := f.files[0] + " " + f.constant
		listed[at] = true
		c, found := constants[at]
		value, want := c.value, f.value
		if last, isLast := strings.CutPrefix(f.value, "up to "); isLast {
			value, want = c.highest, last
		}
		if !found {
			t.Errorf("%s: %s: there is no constant %s: update the row", formatsPage, f.name, at)
		} else if value != want {
			t.Errorf("%s: %s: the constant %s is %s, want %s: a new format needs a row with its level, and test data in the old format",
				formatsPage, f.name, at, value, want)
		}
	}
	named := regexp.MustCompile(`(?i)(version|magic)$`)
	for at := range constants {
		file, name, _ := strings.Cut(at, " ")
		if named.MatchString(name) && within(file, brokerRooms...) && !listed[at] && !noFormats[at] && !partOfListed(listed, file, name) {
			t.Errorf("%s has no row for %s", formatsPage, at)
		}
	}
}

// partOfListed reports whether a magic constant belongs to a listed version constant.
func partOfListed(listed map[string]bool, file, name string) bool {
	before, isMagic := strings.CutSuffix(name, "Magic")
	return isMagic && listed[file+" "+before+"Version"]
}

func readFormats(t *testing.T) (formats []format) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, formatsPage))
	testsupport.Must(t, err)
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| ---") || strings.HasPrefix(line, "| format |") {
			continue
		}
		if len(cells) != 3 {
			t.Fatalf("%s: %d cells, want 3: %s", formatsPage, len(cells), line)
		}
		for i := range cells {
			cells[i] = strings.TrimSpace(strings.ReplaceAll(cells[i], "`", ""))
		}
		constant, value, _ := strings.Cut(cells[2], " ")
		formats = append(formats, format{cells[0], constant, value, strings.Split(cells[1], ", ")})
	}
	if len(formats) == 0 {
		t.Fatalf("%s has no formats", formatsPage)
	}
	return formats
}

// constant holds a constant's value, and the highest value in its const block.
type constant struct{ value, highest string }

// constantsByFile evaluates the constants of the broker's packages. A key is the file's path, a space
// and the constant's name.
func constantsByFile(t *testing.T) map[string]constant {
	t.Helper()
	fileset, rooms := token.NewFileSet(), map[string][]*ast.File{}
	for _, s := range sources(t) {
		if s.test || !within(s.room, brokerRooms...) {
			continue
		}
		file, err := parser.ParseFile(fileset, filepath.Join(root, s.path), nil, 0)
		testsupport.Must(t, err)
		rooms[s.room] = append(rooms[s.room], file)
	}
	constants := map[string]constant{}
	// Imports are not resolved, because no format constant depends on an imported name.
	config := types.Config{Importer: noImports{}, Error: func(error) {}}
	for room, files := range rooms {
		info := &types.Info{Defs: map[*ast.Ident]types.Object{}}
		_, _ = config.Check(room, fileset, files, info)
		for _, file := range files {
			path, err := filepath.Rel(root, fileset.Position(file.Pos()).Filename)
			testsupport.Must(t, err)
			for _, declaration := range file.Decls {
				if block, ok := declaration.(*ast.GenDecl); ok && block.Tok == token.CONST {
					for name, c := range constantsOf(block, info) {
						constants[filepath.ToSlash(path)+" "+name] = c
					}
				}
			}
		}
	}
	return constants
}

func constantsOf(block *ast.GenDecl, info *types.Info) map[string]constant {
	values, highest := map[string]string{}, int64(0)
	for _, spec := range block.Specs {
		for _, name := range spec.(*ast.ValueSpec).Names {
			if defined, ok := info.Defs[name].(*types.Const); ok {
				values[name.Name] = defined.Val().ExactString()
				n, _ := strconv.ParseInt(values[name.Name], 10, 64) // The result is 0 if the value is not a number.
				highest = max(highest, n)
			}
		}
	}
	constants := map[string]constant{}
	for name, value := range values {
		constants[name] = constant{value, strconv.FormatInt(highest, 10)}
	}
	return constants
}

type noImports struct{}

func (noImports) Import(string) (*types.Package, error) { return nil, errors.New("left out") }
