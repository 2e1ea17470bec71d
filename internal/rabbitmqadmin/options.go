package rabbitmqadmin

import (
	_ "embed" // for the script
	"encoding/json"
	"strings"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/wrap"
)

// On and Off are the values of a switch, spelled as in the configuration file.
const On, Off = "True", "False"

// Option is a command-line option.
type Option struct {
	Key     string `json:"key"` // the name in Command.Options and in the configuration file
	Short   string `json:"short"`
	Long    string `json:"long"`
	Sets    string `json:"sets"` // the value that a switch sets; "" if the option takes a value
	Default string `json:"default"`
	help    string
}

// Options lists the options for both front ends.
var Options = []Option{
	{"config", "-c", "--config", "", "", "the configuration file (default: ~/.rabbitmqadmin.conf)"},
	{"node", "-N", "--node", "", "default", "the section of the configuration file"},
	{"hostname", "-H", "--host", "", "localhost", "the broker's host"},
	{"port", "-P", "--port", "", "15672", "the broker's HTTP port"},
	{"path_prefix", "", "--path-prefix", "", "", "the path before /api"},
	{"base_uri", "-U", "--base-uri", "", "", "scheme, user, password, host and port as a URL"},
	{"vhost", "-V", "--vhost", "", "", "the vhost (default: all for list, otherwise /)"},
	{"username", "-u", "--username", "", "guest", "the user"},
	{"password", "-p", "--password", "", "guest", "the user's password"},
	{"ssl", "-s", "--ssl", On, "", "connect with TLS"},
	{"ssl_key_file", "", "--ssl-key-file", "", "", "the client's key, in PEM"},
	{"ssl_cert_file", "", "--ssl-cert-file", "", "", "the client's certificate, in PEM"},
	{"ssl_ca_cert_file", "", "--ssl-ca-cert-file", "", "", "the CA's certificate, in PEM"},
	{"ssl_disable_hostname_verification", "", "--ssl-disable-hostname-verification", On, "", "accept a certificate for another host"},
	{"ssl_insecure", "-k", "--ssl-insecure", On, "", "accept any certificate"},
	{"request_timeout", "-t", "--request-timeout", "", "120", "the timeout in seconds"},
	{"verbose", "-q", "--quiet", Off, "", "omit status lines"},
	{"format", "-f", "--format", "", "table", "one of " + strings.Join(formats, ", ")},
	{"sort", "-S", "--sort", "", "", "the column to sort by"},
	{"sort_reverse", "-R", "--sort-reverse", On, "", "sort in descending order"},
	{"depth", "-d", "--depth", "", "", "list all columns, down to this depth of nesting"},
	{"bash_completion", "", "--bash-completion", On, "", "print a completion for bash"},
	{"version", "", "--version", On, "", "print the version of RabbitMQ that the tool behaves as"},
	{"help", "-h", "--help", On, "", "print this text"},
}

// Variables maps the key of an option to the environment variable that sets it, as in rabbitmqadmin v2. A variable
// overrides the configuration file, and the command line overrides the variable.
var Variables = map[string]string{
	"config": "RABBITMQADMIN_CONFIG_FILE_PATH", "node": "RABBITMQADMIN_NODE_ALIAS",
	"hostname": "RABBITMQADMIN_TARGET_HOST", "port": "RABBITMQADMIN_TARGET_PORT", "vhost": "RABBITMQADMIN_TARGET_VHOST",
	"base_uri": "RABBITMQADMIN_BASE_URI", "path_prefix": "RABBITMQADMIN_API_PATH_PREFIX", "ssl": "RABBITMQADMIN_USE_TLS",
	"username": "RABBITMQADMIN_USERNAME", "password": "RABBITMQADMIN_PASSWORD",
}

// NeverEmpty lists the keys of the options that choose the broker or the vhost. An empty value is refused, because an
// unset shell variable must not select the default.
var NeverEmpty = []string{"config", "node", "hostname", "base_uri", "vhost"}

// Notices returns the output of the switches that only print a text. The map's key is Option.Key.
func Notices() map[string]string {
	words := "list show declare delete close purge publish get export import help"
	for _, l := range listings {
		words += " " + l.noun
	}
	for _, o := range operations {
		if o.verb == "declare" || o.verb == "close" {
			words += " " + o.noun
		}
	}
	return map[string]string{
		"help":            helpTexts()[""],
		"version":         "rabbitmqadmin " + apitypes.FollowedRabbitMQ + "\n",
		"bash_completion": "complete -o default -W '" + words + " " + joined(Options, " ", func(o Option) string { return o.Long }) + "' rabbitmqadmin\n",
	}
}

const configHelp = `The configuration file is ~/.rabbitmqadmin.conf, or the file that --config
names. It has a section for each broker. --node chooses a section, and options
override it.

  [default]
  hostname = broker.example.com
  port = 15671
  username = app
  password = secret
  vhost = shop
  ssl = True
  ssl_ca_cert_file = /etc/ssl/ca.pem

declare_vhost is like vhost, but does not narrow lists.
`

// helpTexts returns the output of the command help, by topic.
func helpTexts() map[string]string {
	const usage = "Usage: rabbitmqadmin [options] subcommand\n\n"
	options := joined(Options, "", func(o Option) string {
		name := strings.TrimPrefix(o.Short+", "+o.Long, ", ")
		if o.Sets == "" {
			name += " VALUE"
		}
		if o.Default != "" {
			o.help += " (default: " + o.Default + ")"
		}
		return wrap.Row("  "+name, strings.Fields(o.help), 32)
	})
	subcommands := joined(listings, "", func(l listing) string { return "  " + l.verb + " " + l.noun + " [COLUMN...]\n" }) +
		joined(operations, "", func(o operation) string { return wrap.Hang("  ", strings.Fields(o.usage()), 6) }) +
		"  export FILE\n  import FILE\n\nWithout payload=, publish reads standard input.\n"
	return map[string]string{
		"":            usage + options + "\nSee also: rabbitmqadmin help subcommands, rabbitmqadmin help config\n",
		"subcommands": usage + subcommands,
		"config":      configHelp,
	}
}

//go:embed script.py
var script string

// Script returns the Python front end, with the options and help texts filled in.
var Script = sync.OnceValue(func() string {
	// JSON that holds only strings, lists and objects is also a Python literal. Encoding can't fail.
	tables, _ := json.MarshalIndent(map[string]any{
		"options": Options, "variables": Variables, "never_empty": NeverEmpty, "notices": Notices(), "help": helpTexts(),
	}, "", " ")
	return strings.Replace(script, "TABLES = {}", "TABLES = "+string(tables), 1)
})
