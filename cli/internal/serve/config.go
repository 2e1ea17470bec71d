package serve

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitconf"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// maxConfig is the maximum size of a configuration file, in bytes.
const maxConfig = 1 << 20

// configFile is the file given with --config. The zero value means no file.
type configFile struct {
	path    string
	lines   map[string]int // for each flag that the file sets, the line number
	origins origins
	left    []rabbitconf.Left // the settings of --rabbitmq-config that have no effect
	plugins *plugins          // nil without --rabbitmq-config
}

// readConfig sets flags from the YAML file at path. The command line and environment variables take
// precedence. The file maps flag names, without the leading dashes, to values:
//
//	data: /var/lib/mirrormq
//	max-message-size: 64MiB
//	cluster: [b1=10.0.0.1:6222, b2=10.0.0.2:6222]
//
// An unknown key is rejected with its line number, so that a misspelt limit does not go unnoticed.
// The error lists all problems.
func readConfig(c *cli.Context, path string) (configFile, error) {
	file := configFile{path: path, lines: map[string]int{}, origins: variablesOf(c)}
	if path == "" {
		return file, nil
	}
	text, err := savedtext.ReadFile(path, maxConfig)
	if err != nil {
		return file, exit.Errorf(exit.NotFound, "", "--config: %w", err)
	}
	if err := savedtext.Check(text); err != nil {
		return file, exit.Usagef("%s: %w", path, err)
	}
	root, err := file.parse(plainYAML(text))
	if err != nil || root == nil {
		return file, err
	}
	names := configKeys(c)
	seen := map[string]int{}
	given := map[string]bool{}
	for _, name := range names {
		given[name] = c.IsSet(name)
	}
	var errs []error
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		if err := checkKey(path, key, names, seen); err != nil {
			errs = append(errs, err)
			continue
		}
		text, err := configValue(key.Value, value)
		if err != nil {
			errs = append(errs, exit.Usagef("%s:%d: %w", path, value.Line, err))
			continue
		}
		if given[key.Value] {
			continue
		}
		if err := c.Set(key.Value, text); err != nil {
			errs = append(errs, exit.Usagef("%s:%d: %s %q: %w", path, value.Line, key.Value, text, cmdline.ValueError(c.Command, key.Value, err)))
			continue
		}
		file.lines[key.Value] = key.Line
		file.origins.add(key.Value, text, fmt.Sprintf("%s:%d", path, key.Line))
	}
	return file, exit.Join(errs...)
}

// parse returns the file's top-level mapping, or nil if the file is empty.
func (f configFile) parse(text []byte) (*yaml.Node, error) {
	documents := yaml.NewDecoder(bytes.NewReader(text))
	var root *yaml.Node
	for {
		var document yaml.Node
		err := documents.Decode(&document)
		switch {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, exit.Errorf(exit.Usage, "lines are of the form flag: value; values with special characters are written 'in single quotes'",
				"%s:%d: %s", f.path, firstBadLine(text), yamlProblem(err))
		}
		content := document.Content[0]
		switch {
		case content.Kind == yaml.ScalarNode && content.Tag == "!!null": // Nothing, or comments only.
		case root != nil:
			return nil, exit.Usagef("%s:%d: a second document begins after ---: remove that line, and set each flag once", f.path, content.Line)
		case content.Kind != yaml.MappingNode:
			return nil, exit.Usagef("%s:%d: expected lines of the form flag: value, with a space after the colon", f.path, content.Line)
		default:
			root = content
		}
	}
}

// firstBadLine returns the number of the first line that makes text invalid YAML, counting from 1.
func firstBadLine(text []byte) int {
	lines := bytes.SplitAfter(text, []byte("\n"))
	return 1 + sort.Search(len(lines)-1, func(n int) bool {
		var document yaml.Node
		return yaml.Unmarshal(bytes.Join(lines[:n+1], nil), &document) != nil
	})
}

var (
	// keyWithBlanks matches the beginning of a line up to its value.
	keyWithBlanks = base.LazyRegexp(`(?m)^[ \p{Zs}]*[\w-]+[ \p{Zs}]*:[ \p{Zs}]+`)
	otherBlanks   = base.LazyRegexp(`\p{Zs}`)
	lastBlanks    = base.LazyRegexp(`(?m)[ \t\p{Zs}]+$`)
	// loneDash matches the value "-", which means "none" for a flag but starts a list in YAML.
	loneDash = base.LazyRegexp(`(?m)^([\w-]+: +)-( +#.*)?$`)
)

// plainYAML fixes two common mistakes. It replaces the no-break spaces in text that was copied from
// web pages. It also puts quotes around the dash in "amqps: -", which YAML would read as the start
// of a list. Line numbers don't change.
func plainYAML(text []byte) []byte {
	text = keyWithBlanks().ReplaceAllFunc(text, func(b []byte) []byte { return otherBlanks().ReplaceAll(b, []byte(" ")) })
	text = lastBlanks().ReplaceAll(text, nil)
	return loneDash().ReplaceAll(text, []byte(`$1"-"$2`))
}

// configKeys returns the flags that a file may set: all except --config, --check and --help.
func configKeys(c *cli.Context) []string {
	var names []string
	for _, f := range c.Command.Flags {
		if name := f.Names()[0]; !slices.Contains([]string{"config", "check", "help"}, name) {
			names = append(names, name)
		}
	}
	return names
}

func checkKey(path string, key *yaml.Node, names []string, seen map[string]int) error {
	if !slices.Contains(names, key.Value) {
		meant := ""
		if near := cmdline.Nearest(key.Value, names); near != "" {
			meant = fmt.Sprintf("; did you mean %q?", near)
		}
		return exit.Errorf(exit.Usage, "the keys are the flags of mirrormq serve --help --all, without the dashes in front",
			"%s:%d: unknown key %q%s", path, key.Line, key.Value, meant)
	}
	if line, twice := seen[key.Value]; twice {
		return exit.Usagef("%s:%d: %q is already set in line %d", path, key.Line, key.Value, line)
	}
	seen[key.Value] = key.Line
	return nil
}

// takesAddresses reports whether a key's value may be a list of addresses.
func takesAddresses(key string) bool {
	isListener := slices.ContainsFunc(protocolconf.Listeners, func(l protocolconf.Listener) bool { return l.Flag == key })
	return isListener || key == "join" || key == "proxy-from" || key == "cors-origins"
}

// configValue converts a YAML value to its command-line form. Most keys accept only a scalar. The key
// "cluster" takes a list of b1=HOST:PORT or a mapping of b1: HOST:PORT.
func configValue(key string, value *yaml.Node) (string, error) {
	switch {
	case value.Kind == yaml.ScalarNode && value.Tag != "!!null":
		return value.Value, nil
	case value.Kind == yaml.ScalarNode:
		return "", fmt.Errorf("%s needs a single value: write it after the colon, or leave the line out", key)
	case mappingFlags[key] != "":
		text, err := yaml.Marshal(value)
		return string(text), err
	case key != "cluster" && (!takesAddresses(key) || value.Kind != yaml.SequenceNode):
		return "", fmt.Errorf("%s needs a single value, not a list", key)
	}
	var brokers []string
	for i := 0; i < len(value.Content); i++ {
		part := value.Content[i]
		if value.Kind == yaml.MappingNode && i+1 < len(value.Content) {
			i++
			brokers = append(brokers, part.Value+"="+value.Content[i].Value)
			continue
		}
		text, err := configValue(key, part) // An item may be a mapping.
		if err != nil {
			return "", err
		}
		brokers = append(brokers, text)
	}
	return strings.Join(brokers, ","), nil
}
