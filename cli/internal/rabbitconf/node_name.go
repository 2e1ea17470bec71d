package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// NodeVariable names a node to RabbitMQ's server and to its tools.
const NodeVariable = variablePrefix + "NODENAME"

// ShortNodeVariable names the node if neither NodeVariable nor rabbitmq-env.conf does.
const ShortNodeVariable = "NODENAME"

// mayNameNode reports whether a line of a shell script, other than a comment, mentions the node's name or runs another script.
func mayNameNode(script string) bool {
	for line := range strings.Lines(script) {
		isComment := strings.HasPrefix(strings.TrimSpace(line), "#")
		if !isComment && (strings.Contains(line, ShortNodeVariable) || runsScript().MatchString(line)) {
			return true
		}
	}
	return false
}

// NodeName returns the node's name as NodeVariable gives it, or else rabbitmq-env.conf, or else ShortNodeVariable.
// The file is in dir, unless RABBITMQ_CONF_ENV_FILE has its path. The value is "" if nothing names a node. NodeName
// returns an error if the file can't be read, or if only a shell could tell which node it names.
func NodeName(dir string) (Setting, error) {
	host, err := os.Hostname()
	if err != nil {
		return Setting{}, err
	}
	in := &installation{dir: dir, host: host}
	_ = in.readEnvironment() // The error is about deprecated variables, and none of them names a node.
	if name := in.variable("NODENAME"); name.Value != "" {
		return name, nil
	}
	path := in.path("CONF_ENV_FILE", "rabbitmq-env.conf")
	inherited := Setting{File: ShortNodeVariable, Value: os.Getenv(ShortNodeVariable)}
	text, err := readFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return inherited, nil
	}
	if err != nil {
		return Setting{}, err
	}
	assigned := in.parseShell(path, text)
	i := slices.IndexFunc(in.left, func(l Left) bool {
		return l.Key == "NODENAME" || l.Key == NodeVariable || (l.Key == "" && mayNameNode(text))
	})
	if i >= 0 {
		return Setting{}, fmt.Errorf("%s: only a shell can evaluate this line", in.left[i].Place())
	}
	if long, short := assigned[NodeVariable], assigned[ShortNodeVariable]; long != nil && short != nil && *long != *short {
		return Setting{}, fmt.Errorf("%s: %s and %s differ", path, NodeVariable, ShortNodeVariable)
	}
	return cmp.Or(in.variable("NODENAME"), inherited), nil
}
