package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
)

const variablePrefix = "RABBITMQ_"

// These keys exist only as variables.
const (
	nodeHost = "amqp.ip"
	nodePort = "amqp.port"
)

// variableKeys maps each variable that overrides a setting to that setting's key.
var variableKeys = map[string]string{
	"DEFAULT_USER": "default_user", "DEFAULT_PASS": "default_pass", "DEFAULT_VHOST": "default_vhost",
	"NODE_IP_ADDRESS": nodeHost, "NODE_PORT": nodePort, "DIST_PORT": distributionPort, "ERLANG_COOKIE": cookie,
}

// argumentVariables hold arguments for Erlang. A later variable overrides an earlier one.
var argumentVariables = []string{"SERVER_ERL_ARGS", "SERVER_ADDITIONAL_ERL_ARGS", "SERVER_START_ARGS"}

// otherVariables are the remaining variables that have an effect.
var otherVariables = []string{
	"CONF_ENV_FILE", "CONFIG_FILE", "CONFIG_FILES", "ADVANCED_CONFIG_FILE", "ENABLED_PLUGINS", "ENABLED_PLUGINS_FILE", "NODENAME", "USE_LONGNAME",
}

func hasEffect(name string) bool {
	return variableKeys[name] != "" || slices.Contains(argumentVariables, name) || slices.Contains(otherVariables, name)
}

var (
	// deprecated matches the variables that make RabbitMQ's image refuse to start.
	deprecated = base.LazyRegexp(`^(DEFAULT_(USER|PASS)_FILE|VM_MEMORY_HIGH_WATERMARK|(MANAGEMENT_)?SSL_(CACERTFILE|CERTFILE|DEPTH|FAIL_IF_NO_PEER_CERT|KEYFILE|VERIFY))$`)
	// notSettings matches variables that images and Kubernetes' services set, or that only commands read.
	notSettings = base.LazyRegexp(`^(VERSION|HOME|DATA_DIR|PGP_KEY_ID|PID_FILE|CTL_.*|(.*_)?SERVICE_(HOST|PORT).*|(.*_)?PORT_\d+_TCP.*)$`)
)

// readVariables reads the environment, and then rabbitmq-env.conf for the variables that are not set.
func (in *installation) readVariables() error {
	return errors.Join(in.readEnvironment(), in.readShellFile())
}

// readEnvironment reads this process's variables. It returns an error for the deprecated ones.
func (in *installation) readEnvironment() error {
	in.variables = make(map[string]Setting)
	var errs []error
	for _, pair := range slices.Sorted(slices.Values(os.Environ())) {
		variable, value, _ := strings.Cut(pair, "=")
		name, ours := strings.CutPrefix(variable, variablePrefix)
		switch {
		case !ours || value == "" || strings.HasPrefix(value, "tcp://"): // Kubernetes sets NAME_PORT to a URL.
		case deprecated().MatchString(name):
			errs = append(errs, fmt.Errorf("%s is deprecated, and RabbitMQ's image refuses it too: unset it, and write %s in rabbitmq.conf", variable, successor(name)))
		default:
			in.variables[name] = Setting{File: variable, Value: value}
		}
	}
	return errors.Join(errs...)
}

func (in *installation) readShellFile() error {
	path := in.path("CONF_ENV_FILE", "rabbitmq-env.conf")
	if text, err := readFile(path); err == nil {
		in.parseShell(path, text)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// successor returns the line of rabbitmq.conf that replaces a deprecated variable.
func successor(name string) string {
	key := strings.ToLower(name)
	if key, isFile := strings.CutSuffix(key, "_file"); isFile {
		return key + " = $(<PATH)"
	}
	return strings.NewReplacer("management_ssl_", "management.ssl.", "ssl_", "ssl_options.", "watermark", "watermark.relative").Replace(key) + " = VALUE"
}

// addVariables turns variables into settings, and notes those that have no effect. data is the
// broker's data directory, or "" if none is given.
func (in *installation) addVariables(data string) {
	for name, s := range base.InKeyOrder(in.variables) {
		switch {
		case variableKeys[name] != "":
			s.Key = variableKeys[name]
			in.drop(s.Key) // The setting goes last, so that it overrides a part of an earlier address.
			in.put(s)
		case name == "MNESIA_BASE", name == "MNESIA_DIR":
			// In the image, rabbitmq-server links the data directory to the path in this variable.
			if !isWithin(data, cmp.Or(in.variable("MNESIA_DIR").Value, s.Value)) {
				in.left = append(in.left, Left{s, "the broker keeps its data elsewhere: set --data to a directory in that place", Notable})
			}
		case name == "LOG_BASE":
			in.left = append(in.left, Left{s, "the broker logs to standard error; only the image's rabbitmq-server -detached sends that to a file", Harmless})
		case !hasEffect(name) && !notSettings().MatchString(name):
			in.left = append(in.left, Left{s, "MirrorMQ does not read this variable", Harmless})
		}
	}
}

// isWithin reports whether path is dir or lies below it. If a path exists, its symlinks are followed.
func isWithin(path, dir string) bool {
	resolve := func(path string) string {
		if target, err := filepath.EvalSymlinks(path); err == nil {
			return target
		}
		return path
	}
	isBelow := func(path, dir string) bool {
		rest, err := filepath.Rel(dir, path)
		return err == nil && filepath.IsLocal(rest)
	}
	return path != "" && (isBelow(path, dir) || isBelow(resolve(path), resolve(dir)))
}

var (
	assignment = base.LazyRegexp(`^(?:export\s+)?([A-Za-z_]\w*)=(.*)$`)
	// shellPart matches the next part of a shell word: in single quotes, in double quotes, or bare.
	shellPart      = base.LazyRegexp("^(?:'([^']*)'|\"((?:[^\"\\\\]|\\\\.)*)\"|((?:\\$\\([^)]*\\)|`[^`]*`|\\\\.|[^\\s'\"\\\\;&|<>()])+))")
	shellExpansion = base.LazyRegexp("\\\\.|\\$\\([^)]*\\)|`[^`]*`|\\$\\{[^}]*\\}|\\$\\w+")
	shellName      = base.LazyRegexp(`^\$(?:\{(\w+)\}|(\w+))$`)
	// harmlessLine matches the lines that set no variable.
	harmlessLine = base.LazyRegexp(`^(#|$|(ulimit|umask|set|echo)\s|export(\s+\w+)+$)`)
	// compoundLine matches a line that may do more than its first command. Comments don't match.
	compoundLine = base.LazyRegexp(`^[^#].*([;&|]|\$\{\w+:?=)`)
	// runsScript matches a command that runs other text in the same shell.
	runsScript = base.LazyRegexp(`(^|[\s;&|()])(\.|source|eval)\s`)
	// shellToken matches a name, or an expansion that only reads a variable.
	shellToken = base.LazyRegexp(`\$\{\w+\}|\$?\w+`)
)

// maySet reports whether text that only a shell can evaluate may set a variable that has an effect.
func (in *installation) maySet(text string) bool {
	return runsScript().MatchString(text) || slices.ContainsFunc(shellToken().FindAllString(text, -1), func(token string) bool {
		name := strings.TrimPrefix(token, variablePrefix)
		return hasEffect(name) && in.variable(name).Value == ""
	})
}

// shellVariables holds the variables that a script has set. A nil value means that only a shell could tell it.
type shellVariables map[string]*string

// forget marks each variable that the text may set as unknown.
func (v shellVariables) forget(text string) {
	for _, token := range shellToken().FindAllString(text, -1) {
		v[token] = nil
	}
}

// parseShell reads the assignments of rabbitmq-env.conf. RabbitMQ runs that file in a shell; the broker
// runs nothing, so it reports each line that it can't evaluate. It returns the script's variables.
func (in *installation) parseShell(path, text string) shellVariables {
	assigned, found := shellVariables{"HOSTNAME": &in.host}, map[string]Setting{}
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		s, line := Setting{File: path, Line: i + 1}, strings.TrimSpace(lines[i])
		isHarmless := harmlessLine().MatchString(line)
		if isHarmless && !compoundLine().MatchString(line) {
			continue
		}
		if isHarmless && !in.maySet(line) {
			assigned.forget(line)
			continue
		}
		for strings.HasSuffix(line, `\`) && i+1 < len(lines) {
			i++
			line = line[:len(line)-1] + lines[i]
		}
		match := assignment().FindStringSubmatch(line)
		ok := false
		if match != nil {
			s.Value, ok = in.shellWord(match[2], assigned)
		}
		if !ok {
			assigned.forget(line)
		}
		if match == nil || (!ok && in.maySet(match[2])) {
			s.Value = ""
			in.left = append(in.left, Left{s, "only lines of the form NAME=value are read: set the resulting variables in the environment", Risky})
			continue
		}
		name := strings.TrimPrefix(match[1], variablePrefix)
		s.Key = match[1]
		if !ok && hasEffect(name) && in.variable(name).Value == "" {
			in.left = append(in.left, Left{s, "only a shell can evaluate this value: set " + variablePrefix + name + " in the environment", Risky})
			continue
		}
		if ok {
			assigned[s.Key] = &s.Value
		}
		found[name] = s
	}
	for name, s := range found {
		if s.Value != "" && in.variable(name).Value == "" {
			in.variables[name] = s
		}
	}
	return assigned
}

// shellWord evaluates quotes, variables and calls of hostname. It returns false for any other syntax.
func (in *installation) shellWord(text string, assigned shellVariables) (value string, ok bool) {
	ok = true
	expand := func(expansion string) string {
		name := shellName().FindStringSubmatch(expansion)
		switch command := strings.Trim(expansion, "$()` "); {
		case expansion[0] == '\\':
			return expansion[1:]
		case name != nil:
			value, isSet := assigned[name[1]+name[2]]
			if !isSet {
				return os.Getenv(name[1] + name[2])
			}
			if value != nil {
				return *value
			}
		case command == "hostname":
			return in.host
		case command == "hostname -s":
			return shortHost(in.host)
		}
		ok = false
		return expansion
	}
	for part := shellPart().FindStringSubmatch(text); part != nil; part = shellPart().FindStringSubmatch(text) {
		value += part[1] + shellExpansion().ReplaceAllStringFunc(part[2]+part[3], expand)
		text = text[len(part[0]):]
	}
	rest := strings.TrimLeft(text, " \t;")
	return value, ok && (rest == "" || rest[0] == '#')
}
