package rabbitconf

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
)

// NodeVariable names a node to RabbitMQ's server and to its tools.
const NodeVariable = variablePrefix + "NODENAME"

// mayNameNode matches a shell script that mentions the node's name outside a comment, or that runs another file.
var mayNameNode = base.LazyRegexp(`(?m)^[^#\n]*NODENAME|^\s*(\.|source)\s`)

// NodeName returns the node's name as NodeVariable gives it, or else as rabbitmq-env.conf does. That file is in
// dir, unless RABBITMQ_CONF_ENV_FILE has its path. The value is "" if neither names a node. NodeName returns an
// error if the file can't be read, or if only a shell could tell which node it names.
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
	text, err := readFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Setting{}, nil
	}
	if err != nil {
		return Setting{}, err
	}
	in.parseShell(path, text)
	i := slices.IndexFunc(in.left, func(l Left) bool {
		return l.Key == "NODENAME" || l.Key == NodeVariable || (l.Key == "" && mayNameNode().MatchString(text))
	})
	if i >= 0 {
		return Setting{}, fmt.Errorf("%s: only a shell can evaluate this line", in.left[i].Place())
	}
	return in.variable("NODENAME"), nil
}
