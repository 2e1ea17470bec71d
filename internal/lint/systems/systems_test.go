// Package systems checks that the code compiles for macOS and Windows, which CI can't run.
// `go vet` would compile all dependencies for each system, which takes minutes. This test
// type-checks our own code, and only the declarations of dependencies.
package systems

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestTheCodeCompilesForOtherSystems(t *testing.T) {
	for _, system := range []string{"darwin", "windows"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			for _, fault := range faults(t, "../../..", system) {
				t.Error(fault)
			}
		})
	}
}

func TestPlatformSpecificCompileErrorIsFound(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":         "module example.org/faulty\n\ngo 1.26\n",
		"kill.go":        "package faulty\n\nimport \"syscall\"\n\nfunc End(pid int) error { return syscall.Kill(pid, 9) }\n",
		"name_darwin.go": "package faulty\n\nconst name = \"darwin\"\n",
		"name_test.go":   "package faulty\n\nvar _ = name\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for system, want := range map[string][]string{
		"darwin":  nil,
		"windows": {"kill.go:5:42: undefined: syscall.Kill", "name_test.go:3:9: undefined: name"},
	} {
		got := faults(t, dir, system)
		for k := range got {
			got[k] = filepath.Base(got[k])
		}
		if !slices.Equal(got, want) {
			t.Errorf("the compile errors for %s are %q, want %q", system, got, want)
		}
	}
}

// listed describes a package in the output of `go list`.
type listed struct {
	ImportPath string // for example "log [log.test]" for the package log together with its tests
	Dir        string
	GoFiles    []string
	ImportMap  map[string]string // maps an import in the source to its ImportPath, if they differ
	Module     *struct{ Main bool }
}

// faults type-checks the packages of the module in dir, with their tests, for the given operating
// system. It returns each compile error once, sorted.
func faults(t *testing.T, dir, system string) []string {
	t.Helper()
	list := exec.Command("go", "list", "-deps", "-test", "-json=ImportPath,Dir,GoFiles,ImportMap,Module", "./...")
	list.Dir = dir
	list.Env = append(os.Environ(), "GOOS="+system, "GOARCH=amd64", "CGO_ENABLED=0")
	var complaint strings.Builder
	list.Stderr = &complaint
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, complaint.String())
	}
	var found []string
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	decoder := json.NewDecoder(strings.NewReader(string(out)))
	for { // go list prints each package after all of its imports.
		var p listed
		if err := decoder.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if p.ImportPath == "unsafe" || strings.HasSuffix(p.ImportPath, ".test") { // go generates the .test packages
			continue
		}
		var errs []error
		checked[p.ImportPath], errs = check(p, checked)
		for _, err := range errs {
			found = append(found, err.Error())
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

type importer func(path string) (*types.Package, error)

func (i importer) Import(path string) (*types.Package, error) { return i(path) }

// check type-checks a package whose imports have already been checked.
func check(p listed, imports map[string]*types.Package) (_ *types.Package, faults []error) {
	fileset := token.NewFileSet()
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(fileset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, []error{err}
		}
		files = append(files, file)
	}
	config := types.Config{
		IgnoreFuncBodies: p.Module == nil || !p.Module.Main,
		Sizes:            types.SizesFor("gc", "amd64"),
		Error:            func(err error) { faults = append(faults, err) },
		Importer: importer(func(path string) (*types.Package, error) {
			if mapped := p.ImportMap[path]; mapped != "" {
				path = mapped
			}
			if found := imports[path]; found != nil {
				return found, nil
			}
			return nil, errors.New("not among the packages that go lists")
		}),
	}
	path, _, _ := strings.Cut(p.ImportPath, " ")
	checked, _ := config.Check(path, fileset, files, nil) // The Error callback has collected the errors.
	return checked, faults
}
