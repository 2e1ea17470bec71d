package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

// The generator asks the go command where the specification is.
func init() { isolate.AdmitTools() }

func TestGeneratedMethodsAreUpToDate(t *testing.T) {
	want, err := generate()
	testsupport.Must(t, err)
	got, err := os.ReadFile(filepath.Join("..", output))
	testsupport.Must(t, err)
	if !bytes.Equal(got, want) {
		t.Fatalf("%s differs from the generator's output: run go generate in internal/wire/amqp", output)
	}
}

func TestRabbitMQsExtensionsAreAddedToAnXMLWithoutThem(t *testing.T) {
	s, err := readSpec()
	testsupport.Must(t, err)
	testsupport.Must(t, s.complete())
	full, err := render(s)
	testsupport.Must(t, err)

	bare, err := readSpec()
	testsupport.Must(t, err)
	for _, e := range extensions {
		c := bare.class(e.Name)
		if c == nil {
			continue // The XML never has this class.
		}
		var kept []method
		for _, m := range c.Methods {
			if extension := (&class{Methods: e.Methods}); !extension.has(m.Name) {
				kept = append(kept, m)
			}
		}
		c.Methods = kept
	}
	testsupport.Must(t, bare.complete())
	again, err := render(bare)
	testsupport.Must(t, err)
	if a, b := sortedLines(full), sortedLines(again); !bytes.Equal(a, b) {
		t.Fatal("the generator's extensions differ from the XML's")
	}
}

// sortedLines sorts a file's lines, so that a comparison ignores the order of methods.
func sortedLines(b []byte) []byte {
	lines := bytes.Split(b, []byte("\n"))
	for i, line := range lines {
		lines[i] = bytes.Join(bytes.Fields(line), []byte(" "))
	}
	slices.SortFunc(lines, bytes.Compare)
	return bytes.Join(lines, []byte("\n"))
}
