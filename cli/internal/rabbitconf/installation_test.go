package rabbitconf

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// files maps file names to contents. A name in capitals stands for an environment variable, and a
// name that begins with two dashes stands for a flag that the user has set.
type files map[string]string

// describe translates an installation. It returns a line for each flag, omitted setting and error.
func describe(t *testing.T, installation files) string {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", ".")
	given := map[string]string{}
	for name, text := range installation {
		if flag, isFlag := strings.CutPrefix(name, "--"); isFlag {
			given[flag] = text
		} else if name == strings.ToUpper(name) {
			t.Setenv(name, text)
		} else if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		} else if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	translation, err := TranslateDirectory(".", given)
	if err != nil {
		return "error " + err.Error()
	}
	var b strings.Builder
	for _, f := range translation.Flags {
		fmt.Fprintf(&b, "--%s=%s\n", f.Name, f.Value)
	}
	for _, l := range translation.Left {
		fmt.Fprintf(&b, "%s %s: %s\n", [...]string{"harmless", "notable", "risky"}[l.Loss], l.Label(), l.Why)
	}
	return filepath.ToSlash(b.String())
}

const (
	conf, terms, shell, arguments = "rabbitmq.conf", "advanced.config", "rabbitmq-env.conf", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"

	nodes     = "cluster_formation.classic_config.nodes.1 = rabbit@a\ncluster_formation.classic_config.nodes.2 = rabbit@b\n"
	discovery = "cluster_formation.peer_discovery_backend = rabbit_peer_discovery_k8s"
	oldStyle  = `% A comment
[{rabbit, [{tcp_listeners, []}, {ssl_listeners, [{"10.0.0.1", 5671}]}, {loopback_users, []},
   {ssl_options, [{certfile, "/c.pem"}, {keyfile, "/k.pem"}, {cacertfile, "/ca.pem"}, {verify, verify_peer}]},
   {default_user, <<"app">>}, {default_pass, <<"a%b\"c">>}, {default_permissions, [<<"">>, <<"w">>, <<"r">>]},
   {default_user_tags, [monitoring]}, {vm_memory_high_watermark, {absolute, "1GiB"}}, {disk_free_limit, 1000}]},
 {rabbitmq_management, [{listener, [{port, 8080}, {ip, {10,0,0,1}}]}]}].`
)

// Each case lists the texts that the description must contain. A text after ! must be absent.
var installations = map[string]struct {
	files files
	want  []string
}{
	"nothing":          {files{}, []string{"--amqp=:5672", "--http=127.0.0.1:15672", "--prometheus=-", "--name=rabbit@", "!guest", "!harmless"}},
	"plugins":          {files{"enabled_plugins": "\ufeff[rabbitmq_shovel_management,\r\n rabbitmq_prometheus, rabbitmq_sharding].\r\n"}, []string{"--http=0.0.0.0:15672", "--prometheus=0.0.0.0:15692", "notable enabled_plugins line 2, rabbitmq_sharding"}},
	"second listener":  {files{conf: "listeners.tcp.a = 1\nlisteners.tcp.b = 2"}, []string{"--amqp=:1,:2", "!notable"}},
	"http headers":     {files{conf: "management.csp.policy = a\nmanagement.headers.frame_options = DENY"}, []string{"notable rabbitmq.conf line 1", "notable rabbitmq.conf line 2"}},
	"plugins file":     {files{"p": "[rabbitmq_management].", "RABBITMQ_ENABLED_PLUGINS_FILE": "p"}, []string{"--http=0.0.0.0:15672"}},
	"broken plugins":   {files{"enabled_plugins": "rabbitmq_management"}, []string{"error enabled_plugins: line 1: want a list"}},
	"no management":    {files{conf: "management.tcp.port = 8080\nmanagement.ssl.port = 8443"}, []string{"--http=127.0.0.1:8080", "!--https"}},
	"https, no port":   {files{conf: "management.ssl.certfile = /c", "enabled_plugins": "[rabbitmq_management]."}, []string{"--https=0.0.0.0:15671", "--http=127.0.0.1:15672", "--tls-cert=/c"}},
	"older https":      {files{conf: "management.listener.ssl = true", "enabled_plugins": "[rabbitmq_management]."}, []string{"--https=0.0.0.0:15672", "--http=-"}},
	"metrics over TLS": {files{conf: "prometheus.ssl.certfile = /c"}, []string{"rabbitmq_prometheus is not enabled", "!--prometheus-tls", "!--tls-cert", "!notable :"}},
	"events":           {files{"enabled_plugins": "[rabbitmq_event_exchange].", conf: "event_exchange.vhost = audit\nevent_exchange.protocol = amqp_1_0"}, []string{"--event-exchange=true", "--event-vhost=audit", "--event-protocol=amqp_1_0"}},
	"events off":       {files{"enabled_plugins": "[].", conf: "event_exchange.vhost = audit"}, []string{"!--event-exchange"}},
	"conf.d wins":      {files{conf: "loopback_users.guest = true", "conf.d/10.conf": "loopback_users.guest = false\nlog.console = true"}, []string{"--remote-guest=true", "!harmless"}},
	"nearby guest":     {files{"conf.d/10.conf": "nearby_guest = true"}, []string{"--nearby-guest=true", "!--remote-guest", "!notable"}},
	"local guest":      {files{conf: "loopback_users.guest = true", "conf.d/10.conf": "nearby_guest = true"}, []string{"!--nearby-guest", "!--remote-guest"}},
	"remote guest":     {files{conf: "loopback_users.guest = false", "conf.d/10.conf": "nearby_guest = true"}, []string{"!--nearby-guest", "--remote-guest=true"}},
	"other files":      {files{"my.conf": "heartbeat = 5", "d/a.conf": "channel_max = 9", "RABBITMQ_CONFIG_FILE": "my", "RABBITMQ_CONFIG_FILES": "d"}, []string{"--heartbeat=5s", "--channel-max=9"}},
	"missing file":     {files{"RABBITMQ_CONFIG_FILE": "my"}, []string{"notable RABBITMQ_CONFIG_FILE: there is no file"}},
	"secret in typo":   {files{conf: "default_pass hunter2"}, []string{"error rabbitmq.conf line 1", "!hunter2"}},

	"variables win": {
		files{conf: "default_user = a\nlisteners.tcp.x = 10.0.0.1:1", shell: "DEFAULT_USER=b", "RABBITMQ_DEFAULT_USER": "c", "RABBITMQ_DEFAULT_VHOST": "v", "RABBITMQ_NODE_PORT": "2"},
		[]string{"--admin-user=c", "--admin-password=guest", "--default-vhost=v", "--amqp=10.0.0.1:2"},
	},
	"tags":             {files{conf: "default_user = a\ndefault_user_tags.management = true"}, []string{"--default-tags=management\n"}},
	"guest's tags":     {files{conf: "default_user_tags.administrator = false"}, []string{"risky rabbitmq.conf line 1", "!--default-tags"}},
	"guest's password": {files{"RABBITMQ_DEFAULT_PASS": "p"}, []string{"--guest-password=p", "!--admin"}},
	"flag that is off": {files{"RABBITMQ_DEFAULT_PASS": "p", "--no-guest": "false"}, []string{"--guest-password=p"}},
	"no definitions":   {files{terms: "[{rabbit, [{load_definitions, none}]}]."}, []string{"!definitions", "!--no-guest"}},
	"flags win":        {files{conf: "default_user = a\ndefault_pass = b\nheartbeat = 5", "--admin-user": "root", "--heartbeat": "9s"}, []string{"!--admin-password=", "!--heartbeat=", "--heartbeat takes precedence"}},
	"given listener":   {files{conf: "ssl_options.cacertfile = /ca\nssl_options.verify = verify_peer", "--amqps": ":1"}, []string{"--tls-client-ca=/ca"}},
	"deprecated":       {files{"RABBITMQ_DEFAULT_PASS_FILE": "/p", "RABBITMQ_SSL_VERIFY": "x"}, []string{"error", "default_pass = $(<PATH)", "ssl_options.verify = VALUE"}},
	"other variables":  {files{"RABBITMQ_LOGS": "-", "RABBITMQ_PORT": "tcp://10.0.0.1:5672"}, []string{"harmless RABBITMQ_LOGS", "!RABBITMQ_PORT"}},
	"data in place":    {files{"RABBITMQ_MNESIA_BASE": "/data", "--data": "/data/new"}, []string{"!MNESIA"}},
	"data elsewhere":   {files{"RABBITMQ_MNESIA_BASE": "/data", "--data": "/database"}, []string{"notable RABBITMQ_MNESIA_BASE"}},
	"definitions":      {files{conf: "management.load_definitions = /d", "RABBITMQ_DEFAULT_USER": "a"}, []string{"--load-definitions=/d", "--no-guest=true", "!--admin", "notable RABBITMQ_DEFAULT_USER"}},

	"shell":         {files{shell: "# c\nulimit -n 9\nN=a\nexport NODENAME=\"$N@${N}\"'$x' # c\nRABBITMQ_NODE_PORT=1\nX=$(date)"}, []string{"--name=a@a$x", "--amqp=:1", "!risky"}},
	"shell host":    {files{shell: "NODENAME=n@$(hostname -s)"}, []string{"--name=n@", "!$", "!risky"}},
	"shell list":    {files{shell: "export A=1 NODENAME=a\nulimit -n 9; NODE_PORT=1\nB=1; . /more"}, []string{"risky rabbitmq-env.conf line 1", "risky rabbitmq-env.conf line 2", "risky rabbitmq-env.conf line 3"}},
	"shell unknown": {files{shell: "P=$(cat /p)\nDEFAULT_PASS=$P"}, []string{"risky rabbitmq-env.conf line 2", "!cat"}},
	"shell command": {files{shell: "DEFAULT_PASS=$(cat /p)\n. /more"}, []string{"risky rabbitmq-env.conf line 1", "risky rabbitmq-env.conf line 2"}},

	"old format": {files{"rabbitmq.config": oldStyle, "RABBITMQ_ENABLED_PLUGINS": "rabbitmq_management"}, []string{
		"--amqp=-", "--amqps=10.0.0.1:5671", "--remote-guest=true", "--tls-cert=/c.pem", "--tls-client-ca=/ca.pem", `--admin-password=a%b"c`, "--default-configure=^$",
		"--default-read=r", "--default-tags=monitoring\n", "--memory-high-watermark=1GiB", "--disk-free-limit=1000", "--http=10.0.0.1:8080", "!risky",
	}},
	"terms win":        {files{conf: "loopback_users = none", terms: `[{rabbit, [{loopback_users, [<<"guest">>]}]}].`}, []string{"!--remote-guest", "!risky"}},
	"backend in terms": {files{terms: "[{rabbit,\n [{auth_backends, [{rabbit_auth_backend_amqp, rabbit_auth_backend_internal}]}]}]."}, []string{"risky advanced.config line 2, auth_backends.1.1"}},
	"LDAP in terms": {files{terms: `[{rabbit, [{auth_backends, [rabbit_auth_backend_ldap]}]}, {rabbitmq_auth_backend_ldap,
		[{servers, ["h"]}, {other_bind, {"cn=a", "p"}}, {vhost_access_query, {'not', {in_group, "cn=b"}}}]}].`}, []string{
		`"auth_ldap.other_bind.password":"p"`, `"auth_ldap.queries.vhost_access":"{not, {in_group, \"cn=b\"}}"`, "!risky",
	}},
	"proxy protocol":     {files{conf: "proxy_protocol = true"}, []string{"--proxy-from=0.0.0.0/0,::/0", "!risky"}},
	"risky and broken":   {files{terms: "[{rabbit,\n [{ssl_options, [{verify_fun, fun(_) -> ok end}]}]}]."}, []string{"risky advanced.config: these Erlang terms can't be read: line 2"}},
	"broken definitions": {files{terms: `[{rabbit, [{load_definitions "/d"}]}].`}, []string{"risky advanced.config"}},
	"only broken":        {files{terms: "% ssl\n[{rabbit, [{heartbeat 5}]}]."}, []string{"notable advanced.config", "!risky"}},
	"arguments": {
		files{arguments: `+S 2:2 -rabbit log_levels [{connection,error}] disk_free_limit 2000 -rabbitmq_management load_definitions "/a -b.json"`},
		[]string{"--disk-free-limit=2000", "--load-definitions=/a -b.json", "harmless " + arguments + ", +S", "!risky"},
	},
	"risky arguments": {files{arguments: "-rabbit auth_backends '[rabbit_auth_backend_amqp]'"}, []string{"risky " + arguments + ", auth_backends.1"}},

	"cluster":         {files{conf: nodes, "RABBITMQ_NODENAME": "rabbit@b", ".erlang.cookie": "C\n"}, []string{"--name=rabbit@b", "--cluster=rabbit@a=a:25672,rabbit@b=b:25672", "--backbone=:25672", "--cluster-secret=C\n"}},
	"cookie argument": {files{conf: nodes, "RABBITMQ_NODENAME": "rabbit@b", arguments: "-setcookie C -proto_dist inet_tls"}, []string{"--cluster-secret=C\n", "risky " + arguments + ", -proto_dist"}},
	"discovery":       {files{conf: discovery}, []string{"error rabbitmq.conf line 1", "set cluster_formation.target_cluster_size_hint"}},
	"pods from 0":     {files{conf: "cluster_formation.k8s.ordinal_start = 0"}, []string{"!risky"}},
	"pods from 1":     {files{conf: "cluster_formation.k8s.ordinal_start = 1"}, []string{"risky rabbitmq.conf line 1", "numbers the pods from 0"}},
	"consul":          {files{conf: discoveryBackend + " = consul"}, []string{"error rabbitmq.conf line 1", "each would run alone"}},
	"kubernetes": {
		files{conf: discovery + "\n" + discoverySize + " = 3", "RABBITMQ_NODENAME": "rabbit@mq-1.nodes.shop", ".erlang.cookie": "C"},
		[]string{"!error", "--name=rabbit@mq-1.nodes.shop", "--discover=mq-1.nodes.shop:25672", "--cluster-size=3", "--cluster-secret=C\n"},
	},
	"dns": {
		files{conf: discoveryBackend + " = dns\n" + discoveryDomain + " = nodes", "RABBITMQ_NODENAME": "rabbit@mq-1", "--cluster-size": "3", ".erlang.cookie": "C"},
		[]string{"!error", "--discover=mq-1.nodes:25672"},
	},
	"discovery, no cookie": {files{conf: discovery, "--cluster-size": "3"}, []string{"error rabbitmq.conf line 1", "a cluster needs a secret"}},
	"discovery, join":      {files{conf: discovery, "--join": "a:6222"}, []string{"!error", "!notable"}},
	"not listed":           {files{conf: nodes, "RABBITMQ_NODENAME": "rabbit@c"}, []string{"error", "the list lacks this node, rabbit@c"}},
	"given cluster":        {files{conf: nodes, "--cluster": "x=x:1", "RABBITMQ_ERLANG_COOKIE": "C"}, []string{"!--name", "!--backbone", "--cluster-secret=C\n"}},
}

func TestInstallationsAreTranslated(t *testing.T) {
	for name, c := range installations {
		t.Run(name, func(t *testing.T) {
			got := describe(t, c.files)
			for _, want := range c.want {
				if text, absent := strings.CutPrefix(want, "!"); strings.Contains(got, text) == absent {
					t.Errorf("want %q, got:\n%s", want, got)
				}
			}
		})
	}
}

func FuzzTermsArgumentsAndShellLines(f *testing.F) {
	f.Add(oldStyle)
	f.Add(`-rabbit tcp_listeners [{"::",1}] x #{a => 1}`)
	f.Add("A=\"$B\"'c'`hostname`\\")
	f.Fuzz(func(_ *testing.T, text string) {
		in := &installation{variables: map[string]Setting{"SERVER_ERL_ARGS": {Value: text}}}
		in.parseTerms("", text)
		in.addArguments()
		in.parseShell("", text)
		Translate(in.settings)
	})
}
