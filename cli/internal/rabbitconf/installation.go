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

	"github.com/mirrormq/mirrormq/internal/host/places"
)

// installation is everything that configures a RabbitMQ node.
type installation struct {
	parser
	dir, host string
	variables map[string]Setting // by name, without the prefix RABBITMQ_
	plugins   []Setting
	left      []Left
}

// TranslateDirectory translates the configuration of a RabbitMQ node: the files in dir, which is
// usually /etc/rabbitmq, and this process's RABBITMQ_ variables. The argument given maps flags to
// values. These flags take precedence over the configuration, so the translation omits them.
//
// A later source overrides an earlier one: rabbitmq.conf, conf.d, advanced.config, the arguments for
// Erlang, rabbitmq-env.conf, the variables.
func TranslateDirectory(dir string, given map[string]string) (Translation, error) {
	node, err := ReadDirectory(dir, given)
	if err != nil {
		return Translation{}, err
	}
	return node.Translate()
}

// Node is the configuration of a RabbitMQ node, without its plugins.
type Node struct {
	installation installation
	given        map[string]string
}

// ReadDirectory is the first half of TranslateDirectory. It reads all but enabled_plugins.
func ReadDirectory(dir string, given map[string]string) (*Node, error) {
	if _, err := os.ReadDir(dir); err != nil {
		return nil, err
	}
	host, err := os.Hostname()
	if err != nil {
		return nil, err
	}
	in := installation{dir: dir, host: host}
	if err := in.readVariables(); err != nil {
		return nil, err
	}
	if err := in.readFiles(); err != nil {
		return nil, err
	}
	in.addArguments()
	in.addVariables(given["data"])
	return &Node{in, given}, nil
}

// Translate translates the configuration with the plugins that are enabled now. So, as in RabbitMQ, a plugin that is
// enabled later gets the settings that the node has started with.
func (n *Node) Translate() (_ Translation, err error) {
	in := new(n.installation)
	if in.plugins, err = in.readPlugins(); err != nil {
		return Translation{}, err
	}
	t := &translator{Translation: Translation{Left: slices.Clone(in.left)}, installation: in, given: n.given}
	translation := t.translate(in.settings)
	return translation, errors.Join(t.errs...)
}

func (in *installation) variable(name string) Setting { return in.variables[name] }

// path returns the path that a variable holds. If the variable is not set, path returns the path of
// the named file in in.dir, or "" if in.dir is empty.
func (in *installation) path(variable, name string) string {
	if in.dir == "" {
		return in.variable(variable).Value
	}
	return cmp.Or(in.variable(variable).Value, filepath.Join(in.dir, name))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// mainFile returns the path of the main file, which may not exist. If the name has no extension,
// RabbitMQ tries both .conf and .config, and prefers .config, the older format.
func (in *installation) mainFile() string {
	path := in.path("CONFIG_FILE", "rabbitmq")
	switch {
	case filepath.Ext(path) == ".conf", filepath.Ext(path) == ".config", in.variable("CONFIG_FILE").Value != "" && isFile(path):
		return path
	case !exists(path + ".config"):
		return path + ".conf"
	case exists(path + ".conf"):
		in.left = append(in.left, Left{Setting{File: path + ".conf"}, "as in RabbitMQ, " + path + ".config is read in place of this file", Notable})
	}
	return path + ".config"
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}

// readFiles reads the main file, the additional files and advanced.config.
func (in *installation) readFiles() error {
	main, advanced := in.mainFile(), in.path("ADVANCED_CONFIG_FILE", "advanced.config")
	more := in.path("CONFIG_FILES", "conf.d")
	if info, err := os.Stat(more); err == nil && info.IsDir() {
		more = filepath.Join(more, "*.conf")
	}
	if !exists(advanced) && filepath.Ext(advanced) == "" {
		advanced += ".config"
	}
	hasTerms := filepath.Ext(main) == ".config"
	if !hasTerms && exists(main) {
		text, err := readFile(main)
		if err == nil {
			err = in.parse(main, filepath.Dir(main), text, 0)
		}
		if err != nil {
			return err
		}
	}
	hasMore, err := in.include(more, 1)
	if err != nil {
		return err
	}
	for name, found := range map[string]bool{"CONFIG_FILE": exists(main), "CONFIG_FILES": hasMore, "ADVANCED_CONFIG_FILE": exists(advanced)} {
		if s := in.variable(name); s.Value != "" && !found {
			in.left = append(in.left, Left{s, "there is no file at " + s.Value, Notable})
		}
	}
	if err := in.expandAll(); err != nil {
		return err
	}
	if hasTerms {
		if err := in.readTerms(main); err != nil {
			return err
		}
	}
	earlier := slices.Clone(in.settings)
	err = in.readTerms(advanced)
	in.noteReplacedTLS(earlier, advanced)
	return err
}

// noteReplacedTLS warns of each earlier TLS option that a list in a later file has removed. People expect
// the two to be merged, and would not notice that verify_peer is gone.
func (in *installation) noteReplacedTLS(earlier []Setting, file string) {
	for _, s := range earlier {
		if _, kept := in.index[s.Key]; !kept && strings.Contains(s.Key, "ssl") {
			in.left = append(in.left, Left{s, "as in RabbitMQ, " + file + " replaces the whole list of these options: repeat this one there", Notable})
		}
	}
}

// cookie returns the Erlang cookie from a variable, an argument or its file. The value is "" if there
// is no cookie.
func (in *installation) cookie() (Setting, error) {
	if i, there := in.index[cookie]; there {
		return in.settings[i], nil
	}
	for _, home := range []string{os.Getenv("HOME"), places.Local.RabbitMQHome} {
		if path := filepath.Join(home, ".erlang.cookie"); home != "" && exists(path) {
			text, err := readFile(path)
			if err != nil {
				return Setting{}, fmt.Errorf("the Erlang cookie: %w", err)
			}
			return Setting{File: path, Value: strings.TrimSpace(text)}, nil
		}
	}
	return Setting{}, nil
}
