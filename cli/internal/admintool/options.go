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
			return rabbitmqadmin.Usagef("%s in the configuration file must be True or False, with nothing after it; so must its variable", option.Key)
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

// complete merges the defaults, the configuration file, the variables and the command line. Each of these sources
// overrides the ones before it. isChosen reports whether any source but the defaults names a host or a port.
func complete(typed options) (o options, isChosen bool, _ error) {
	if err := refuseEmpty(typed); err != nil {
		return nil, false, err
	}
	variables := options{}
	for key, variable := range rabbitmqadmin.Variables {
		if value, isSet := os.LookupEnv(variable); isSet {
			variables[key] = value
		}
	}
	given := maps.Clone(variables)
	maps.Copy(given, typed)
	section, err := readConfig(given)
	if err != nil {
		return nil, false, err
	}
	o = options{}
	for _, source := range []options{section, variables, typed} {
		maps.Copy(o, source)
		if err := o.useBaseURI(source["base_uri"]); err != nil {
			return nil, false, err
		}
	}
	isChosen = o["hostname"] != "" || o["port"] != ""
	for _, option := range rabbitmqadmin.Options {
		if _, isSet := o[option.Key]; !isSet {
			o[option.Key] = option.Default
		}
	}
	if o["hostname"] == "" {
		return nil, false, rabbitmqadmin.Usagef("hostname in the configuration file is empty")
	}
	return o, isChosen, o.normalizeSwitches()
}

// useBaseURI sets the options that a value of --base-uri holds.
func (o options) useBaseURI(text string) error {
	if text == "" {
		return nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return rabbitmqadmin.Usagef("--base-uri must look like http://HOST:15672")
	}
	for key, value := range map[string]string{"hostname": u.Hostname(), "port": u.Port(), "username": u.User.Username()} {
		if value != "" {
			o[key] = value
		}
	}
	if password, set := u.User.Password(); set {
		o["password"] = password
	}
	if u.Scheme == "https" {
		o["ssl"] = rabbitmqadmin.On
	}
	return nil
}

// refuseEmpty returns an error if an option or a variable that chooses the broker or the vhost is empty.
func refuseEmpty(typed options) error {
	for _, option := range rabbitmqadmin.Options {
		name := option.Long
		value, isSet := typed[option.Key]
		if !isSet {
			name = rabbitmqadmin.Variables[option.Key]
			value, isSet = os.LookupEnv(name)
		}
		if isSet && value == "" && slices.Contains(rabbitmqadmin.NeverEmpty, option.Key) {
			return rabbitmqadmin.Usagef("%s is empty", name)
		}
	}
	return nil
}

// maxConfig is the maximum size of the configuration file, in bytes.
const maxConfig = 1 << 20

// readConfig returns the chosen section of the configuration file.
func readConfig(given options) (options, error) {
	name := cmp.Or(given["node"], "default")
	path := cmp.Or(given["config"], usualConfig())
	switch {
	case path == "" && name == "default":
		return nil, nil
	case path == "":
		return nil, rabbitmqadmin.Usagef("there is no configuration file with a section [%s]: name the file with --config", name)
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
	if sections[name] == nil {
		// A file that the user has named chooses the broker, unless another option does.
		if name == "default" && (given["config"] == "" || len(sections) == 0 || given["hostname"]+given["base_uri"] != "") {
			return nil, nil
		}
		return nil, rabbitmqadmin.Usagef("%s has no section [%s]", path, name)
	}
	merged := options{}
	maps.Copy(merged, sections["DEFAULT"]) // Every section inherits from this one.
	maps.Copy(merged, sections[name])
	for _, key := range []string{"virtual_host", "tls"} {
		if merged[key] != "" {
			return nil, rabbitmqadmin.Usagef("%s: %s is a key of rabbitmqadmin v2: see rabbitmqadmin help config", path, key)
		}
	}
	return merged, nil
}

// usualConfig returns the path of ~/.rabbitmqadmin.conf, or "" if the user has no such file.
func usualConfig() string {
	home, err := os.UserHomeDir()
	if err != nil {
		return ""
	}
	path := filepath.Join(home, ".rabbitmqadmin.conf")
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return ""
	}
	return path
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
