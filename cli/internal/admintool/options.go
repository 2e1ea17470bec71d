package admintool

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/rabbitmqadmin"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// options holds the values of options, by rabbitmqadmin.Option.Key.
type options map[string]string

// on reports whether a switch is on. REQUIRES: normalizeSwitches has accepted the options.
func (o options) on(key string) bool { return o[key] == rabbitmqadmin.On }

// normalizeSwitches turns the spellings in a configuration file into On and Off. It refuses other
// values: if "ssl = True # comment" counted as off, the password would travel without TLS.
func (o options) normalizeSwitches() error {
	for _, option := range rabbitmqadmin.Options {
		if option.Sets == "" {
			continue
		}
		switch strings.ToLower(o[option.Key]) {
		case "":
		case "true", "yes", "on", "1":
			o[option.Key] = rabbitmqadmin.On
		case "false", "no", "off", "0":
			o[option.Key] = rabbitmqadmin.Off
		default:
			return rabbitmqadmin.Usagef("%s in the configuration file must be True or False, with nothing after it", option.Key)
		}
	}
	return nil
}

// number returns the value of a port or a timeout.
func (o options) number(key string) (int, error) {
	n, err := strconv.ParseUint(o[key], 10, 16)
	if err != nil || n == 0 {
		return 0, rabbitmqadmin.Usagef("%s must be a number from 1 to 65535, not %q", key, o[key])
	}
	return int(n), nil
}

// findOption returns the option with the given name. A long name may be abbreviated: Puppet, for
// one, writes --user for --username.
func findOption(name string) (rabbitmqadmin.Option, error) {
	var found []rabbitmqadmin.Option
	for _, o := range rabbitmqadmin.Options {
		if name == o.Short || name == o.Long {
			return o, nil
		}
		if len(name) > 2 && strings.HasPrefix(o.Long, name) {
			found = append(found, o)
		}
	}
	switch len(found) {
	case 0:
		return rabbitmqadmin.Option{}, rabbitmqadmin.Usagef("no such option: %s", name)
	case 1:
		return found[0], nil
	}
	return rabbitmqadmin.Option{}, rabbitmqadmin.Usagef("ambiguous option: %s", name)
}

// parseCommandLine splits a command line into options and other words. Options may stand anywhere,
// and short ones may be joined, as in -qftsv.
func parseCommandLine(args []string) (given options, words []string, err error) {
	given = options{}
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		if arg == "--" {
			break
		}
		if len(arg) < 2 || arg[0] != '-' {
			words = append(words, arg)
			continue
		}
		name, value, attached := strings.Cut(arg, "=")
		short := arg[1] != '-'
		if short {
			name, value, attached = arg[:2], arg[2:], len(arg) > 2
		}
		o, err := findOption(name)
		switch {
		case err != nil:
			return nil, nil, err
		case o.Sets != "" && attached && !short:
			return nil, nil, rabbitmqadmin.Usagef("%s option does not take a value", name)
		case o.Sets != "":
			given[o.Key] = o.Sets
			if attached {
				args = slices.Concat([]string{"-" + value}, args)
			}
		case attached:
			given[o.Key] = value
		case len(args) == 0:
			return nil, nil, rabbitmqadmin.Usagef("%s option requires 1 argument", name)
		default:
			given[o.Key], args = args[0], args[1:]
		}
	}
	return given, append(words, args...), nil
}

// complete merges the defaults, the configuration file, the command line and --base-uri. Each of
// these sources overrides the ones before it.
func complete(given options) (options, error) {
	o := options{}
	for _, option := range rabbitmqadmin.Options {
		o[option.Key] = option.Default
	}
	section, err := readConfig(given)
	if err != nil {
		return nil, err
	}
	maps.Copy(o, section)
	maps.Copy(o, given)
	if err := o.normalizeSwitches(); err != nil {
		return nil, err
	}
	if o["base_uri"] == "" {
		return o, nil
	}
	u, err := url.Parse(o["base_uri"])
	if err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, rabbitmqadmin.Usagef("--base-uri must look like http://HOST:15672")
	}
	o["hostname"], o["port"], o["username"] = u.Hostname(), cmp.Or(u.Port(), o["port"]), cmp.Or(u.User.Username(), o["username"])
	if password, set := u.User.Password(); set {
		o["password"] = password
	}
	if u.Scheme == "https" {
		o["ssl"] = rabbitmqadmin.On
	}
	return o, nil
}

// maxConfig is the maximum size of the configuration file, in bytes.
const maxConfig = 1 << 20

// readConfig returns the chosen section of the configuration file.
func readConfig(given options) (options, error) {
	path, named := given["config"]
	if !named {
		home, err := os.UserHomeDir()
		if err != nil {
			return nil, nil // A user without a home has no configuration file.
		}
		path = filepath.Join(home, ".rabbitmqadmin.conf")
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
			return nil, nil
		}
	}
	text, err := savedtext.ReadFile(path, maxConfig)
	if err == nil {
		err = savedtext.Check(text)
	}
	if err != nil {
		return nil, rabbitmqadmin.Usagef("can't read the configuration file %s: %v", path, err)
	}
	sections, err := parseSections(path, string(text))
	if err != nil {
		return nil, err
	}
	name := cmp.Or(given["node"], "default")
	if sections[name] == nil {
		if name == "default" {
			return nil, nil
		}
		return nil, rabbitmqadmin.Usagef("%s has no section [%s]", path, name)
	}
	merged := options{}
	maps.Copy(merged, sections["DEFAULT"]) // Every section inherits from this one.
	maps.Copy(merged, sections[name])
	return merged, nil
}

// parseSections parses an INI file. An error doesn't quote the line, which may hold a password.
func parseSections(path, text string) (map[string]options, error) {
	sections := map[string]options{}
	var current options
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		switch separator, end := strings.IndexAny(line, "=:"), strings.LastIndex(line, "]"); {
		case line == "" || line[0] == '#' || line[0] == ';':
		case line[0] == '[' && end > 1:
			if current = sections[line[1:end]]; current == nil {
				current = options{}
				sections[line[1:end]] = current
			}
		case separator > 0 && current != nil:
			key := strings.ToLower(strings.TrimSpace(line[:separator]))
			current[key] = strings.ReplaceAll(strings.TrimSpace(line[separator+1:]), "%%", "%")
		default:
			return nil, rabbitmqadmin.Usagef("%s:%d: expected [section], or key = value below a section", path, i+1)
		}
	}
	return sections, nil
}
