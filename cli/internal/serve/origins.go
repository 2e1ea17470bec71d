package serve

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// origins records the source of each flag that was not set on the command line: FILE:LINE of the
// configuration file, or an environment variable.
type origins struct {
	flags map[string]string
	files map[string]string // for flags whose value is a file path: the source, keyed by that path
}

// variablesOf returns the origins of the flags that environment variables have set.
func variablesOf(c *cli.Context) origins {
	o := origins{map[string]string{}, map[string]string{}}
	for _, name := range configKeys(c) {
		if variable := envName(name)[0]; os.Getenv(variable) != "" && !cmdline.IsTyped(c, name) {
			o.add(name, fmt.Sprint(c.Value(name)), variable)
		}
	}
	return o
}

func (o origins) add(flag, value, from string) {
	o.flags[flag] = from
	if filepath.IsAbs(value) && flag != "data" && flag != "default-vhost" { // Errors about --data are found by the flag's name, and a vhost only looks like a path.
		o.files[value] = from
	}
}

// locate prefixes each line of an error with the origin of the flag that the line is about. Such a
// line either begins with the flag's name ("--frame-max 1: …", "frame max 1: …"), or contains the
// path that the flag was set to.
func (o origins) locate(err error) error {
	if err == nil || len(o.flags) == 0 {
		return err
	}
	said := exit.Classify(err)
	lines := strings.Split(said.Error(), "\n")
	for i, line := range lines {
		if from := o.of(line); from != "" {
			lines[i] = from + ": " + line
		}
	}
	return &exit.Error{Code: said.Code, Err: errors.New(strings.Join(lines, "\n")), Hint: said.Hint}
}

// of returns the origin of the flag that an error text is about, or "" if unknown.
func (o origins) of(text string) (from string) {
	words := strings.ReplaceAll(strings.TrimPrefix(text, "--"), " ", "-") + "-"
	longest := ""
	for name, origin := range o.flags {
		if rest, begins := strings.CutPrefix(words, name); begins && strings.ContainsAny(rest[:1], "-:") && len(name) > len(longest) {
			longest, from = name, origin
		}
	}
	if from != "" {
		return from
	}
	for path, origin := range o.files {
		if strings.Contains(text, path) && len(path) > len(longest) {
			longest, from = path, origin
		}
	}
	return from
}

// misspeltVariables maps each misspelt MIRRORMQ_ variable to the name that was probably intended.
func misspeltVariables(c *cli.Context) map[string]string {
	known := []string{"MIRRORMQ_URL", "MIRRORMQ_API"} // Other commands read these two variables.
	for _, f := range c.Command.Flags {
		known = append(known, envName(f.Names()[0])...)
	}
	found := map[string]string{}
	for _, setting := range os.Environ() {
		name, _, _ := strings.Cut(setting, "=")
		if near := cmdline.Nearest(name, known); strings.HasPrefix(name, "MIRRORMQ_") && near != "" && near != name {
			found[name] = near
		}
	}
	return found
}
