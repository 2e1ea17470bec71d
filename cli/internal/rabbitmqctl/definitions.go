package rabbitmqctl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/files"
)

var definitionCommands = []command{
	{"export_definitions", "<file_path | \"-\"> [--format <json>]", "writes all definitions to a file", 1, 1, 0, connected, exportDefinitions},
	{"import_definitions", "<file_path | \"-\"> [--format <json>]", "imports definitions from a file", 0, 1, 0, connected, importDefinitions},
}

func (x *ctl) checkFormat() error {
	if format := cmp.Or(x.options["format"], "json"); !strings.EqualFold(format, "json") {
		return fail(exitUsage, "Formatter should be one of json: %s", format)
	}
	return nil
}

func exportDefinitions(ctx context.Context, x *ctl, args []string) error {
	if err := x.checkFormat(); err != nil {
		return err
	}
	if args[0] != "-" {
		x.say("Exporting definitions in JSON to a file at \"%s\" ...", args[0])
	}
	var raw json.RawMessage
	if err := x.api.Get(ctx, "definitions", &raw); err != nil {
		return err
	}
	write := func(w io.Writer) error {
		_, err := w.Write(raw)
		return err
	}
	if args[0] == "-" {
		x.answered = true
		return write(x.out)
	}
	return files.WriteAtomically(args[0], write)
}

func importDefinitions(ctx context.Context, x *ctl, args []string) error {
	if err := x.checkFormat(); err != nil {
		return err
	}
	path := append(args, "-")[0]
	var text []byte
	var err error
	if path == "-" {
		x.say("Importing definitions in JSON from standard input ...")
		text, err = files.Await(ctx, func() ([]byte, error) { return io.ReadAll(x.in) })
	} else {
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			return fail(exitBadData, "File %s does not exist", path)
		}
		x.say("Importing definitions in JSON from a file at \"%s\" ...", path)
		text, err = os.ReadFile(path)
	}
	if err != nil {
		return err
	}
	if err := asInvalid(x.api.DoRaw(ctx, http.MethodPost, "definitions", bytes.NewReader(text), nil)); err != nil {
		return err
	}
	x.say("Successfully started definition import. The import is complete.")
	return nil
}
