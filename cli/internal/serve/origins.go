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
	"github.com/mirrormq/mirrormq/internal/base/setting"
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
	if filepath.IsAbs(value) && flag != "data" && flag != "default-vhost" { // A directory or a vhost is no file.
		o.files[value] = from
	}
}

// locate prefixes each problem in an error with the origin of its setting. A problem has no prefix unless
// package setting has marked it. The exit code and the hint stay.
func (o origins) locate(err error) error {
	all := err
	if coded, is := err.(*exit.Error); is { // Not errors.As: it would find the first of several problems.
		all = coded.Err
	}
	problems := setting.Problems(all)
	located := false
	for i, problem := range problems {
		if from := o.of(problem); from != "" {
			problems[i] = fmt.Errorf("%s: %w", from, problem)
			located = true
		}
	}
	if !located {
		return err
	}
	said := exit.Classify(err)
	return &exit.Error{Code: said.Code, Err: errors.Join(problems...), Hint: said.Hint}
}

// of returns the origin of the setting that a problem is about, or "" if unknown.
func (o origins) of(problem error) string {
	about, marked := errors.AsType[*setting.Error](problem)
	switch {
	case !marked:
		return ""
	case about.File != "":
		return o.files[about.File]
	}
	return o.flags[about.Flag]
}

// badFlag is like exit.Usagef, for a problem with one flag.
func badFlag(flag, format string, args ...any) error {
	return setting.AboutFlag(flag, exit.Usagef(format, args...))
}

// misspeltVariables maps each misspelt MIRRORMQ_ variable to the name that was probably intended.
func misspeltVariables(c *cli.Context) map[string]string {
	known := []string{"MIRRORMQ_URL", "MIRRORMQ_API", "MIRRORMQ_LOCAL_LOGIN"} // Other commands read these variables.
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
