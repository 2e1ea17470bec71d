// Package admintool is the program's front end for rabbitmqadmin. It reads the options and the
// user's files, and connects to the broker. Package internal/rabbitmqadmin has the commands.
package admintool

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/handover"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/host/places"
	"github.com/mirrormq/mirrormq/internal/rabbitmqadmin"
)

// Invoked reports whether a command line invokes rabbitmqadmin, either through a symlink with that
// name or as `mirrormq rabbitmqadmin`. It also returns the tool's arguments.
func Invoked(args []string) (rest []string, is bool) {
	for i, arg := range args[:min(2, len(args))] {
		if strings.TrimSuffix(filepath.Base(arg), ".exe") == "rabbitmqadmin" {
			return args[i+1:], true
		}
	}
	return nil, false
}

// Run runs one command and returns its exit code. As in RabbitMQ's tool, every error has the code 1.
func Run(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	result, err := run(ctx, args, in)
	if err == nil {
		err = write(ctx, out, result)
	}
	if err != nil {
		result.Error = rabbitmqadmin.Describe(err)
		if result.Taken != "" {
			result.Error += "The queue may no longer hold these messages:\n" + result.Taken + "\n"
		}
	}
	if result.Error != "" {
		fmt.Fprint(ui.Escaping(errOut), result.Error)
		return exit.Failure
	}
	return exit.OK
}

// write prints a command's output. If that holds messages from a queue, write waits until they are safe.
func write(ctx context.Context, out io.Writer, result rabbitmqadmin.Result) error {
	if result.Taken == "" || ui.ForTerminal(out) {
		_, err := io.WriteString(ui.Escaping(out), result.Output)
		return err
	}
	output := handover.Open(out, func(error) {}) // Put or Flush returns the failure.
	defer output.Close()
	if err := output.Put(ctx, []byte(result.Output), func() {}); err != nil {
		return err
	}
	return output.Flush()
}

func run(ctx context.Context, args []string, in io.Reader) (result rabbitmqadmin.Result, err error) {
	given, words, err := parseCommandLine(args)
	if err != nil {
		return result, err
	}
	for _, key := range []string{"help", "version", "bash_completion"} {
		if given[key] != "" {
			return rabbitmqadmin.Result{Output: rabbitmqadmin.Notices()[key]}, nil
		}
	}
	o, isChosen, err := complete(given)
	if err == nil && !isChosen && len(words) > 0 && words[0] != "help" {
		err = checkDefault(ctx)
	}
	if err != nil {
		return result, err
	}
	b, err := newBroker(o)
	if err != nil {
		return result, err
	}
	defer b.client.CloseIdleConnections()
	path := outputPath(words)
	if path != "" && (files.IsDirectory(path) || !files.IsDirectory(filepath.Dir(path))) {
		return result, fmt.Errorf("%s: name a file in a directory that exists", path)
	}
	input, err := files.Await(ctx, func() ([]byte, error) { return readInput(words, in) })
	if err != nil {
		return result, err
	}
	result = rabbitmqadmin.Run(rabbitmqadmin.Command{Words: words, Options: o, Input: input},
		func(method, path string, body []byte) (int, []byte, error) { return b.send(ctx, method, path, body) })
	if result.Error != "" || path == "" {
		return result, nil
	}
	return result, files.WriteAtomically(path, func(w io.Writer) error {
		_, err := w.Write(result.File)
		return err
	})
}

// checkDefault returns an error if mirrormq's own variables name another cluster than the one at the default address.
func checkDefault(ctx context.Context) error {
	for _, variable := range []string{brokerurl.APIVariable, brokerurl.URLVariable} {
		if brokerurl.LeadsElsewhere(ctx, variable, places.Local.API) {
			return rabbitmqadmin.Usagef("%s does not lead to the broker at the default address, and this tool doesn't use it: name the broker with -H and -P", variable)
		}
	}
	return nil
}

// readInput returns a command's input. The command "import" reads a file. The command "publish" reads
// standard input, unless it has a payload argument.
func readInput(words []string, in io.Reader) ([]byte, error) {
	isPayload := func(word string) bool { return strings.HasPrefix(word, "payload=") }
	switch {
	case len(words) == 2 && words[0] == "import":
		return os.ReadFile(words[1])
	case len(words) > 0 && words[0] == "publish" && !slices.ContainsFunc(words, isPayload):
		return io.ReadAll(in)
	}
	return nil, nil
}

// outputPath returns the file that a command writes, or "".
func outputPath(words []string) (path string) {
	if len(words) == 2 && words[0] == "export" {
		return words[1]
	}
	for _, word := range words {
		if value, is := strings.CutPrefix(word, "payload_file="); is && words[0] == "get" {
			path = value
		}
	}
	return path
}
