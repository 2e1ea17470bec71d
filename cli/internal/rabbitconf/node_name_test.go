package rabbitconf

import (
	"os"
	"path/filepath"
	"testing"
)

func TestANodesNameIsNeverGuessed(t *testing.T) {
	const refused = "(refused)"
	t.Setenv(ShortNodeVariable, "inherited")
	for script, want := range map[string]string{
		"":                                      "inherited",
		"# a; NODENAME=sales\n[ -d /x ] && X=1": "inherited",
		"X=$(date)\nNODENAME=sales":             "sales",
		"NODENAME=sales\necho $NODENAME; umask 77": "sales",
		"RABBITMQ_NODENAME=sales\nNODENAME=other":  refused,
		"NODENAME=other\nRABBITMQ_NODENAME=sales":  refused,
		"NODE_PORT=1; NODENAME=sales":              refused,
		"NODE_PORT=1 NODENAME=sales":               refused,
		"export A=1 NODENAME=sales":                refused,
		"ulimit -n 9; NODENAME=sales":              refused,
		"echo ${NODENAME:=sales}":                  refused,
		"A=${NODENAME:=sales}":                     refused,
		"[ $# = 0 ] && NODENAME=sales":             refused,
		"[ -f /more ] && . /more":                  refused,
		"A=1; source /more":                        refused,
		"eval $(cat /more)":                        refused,
		"N=$(cat /name)\nNODENAME=$N":              refused,
		"N=rabbit\nA=1 N=sales\nNODENAME=$N":       refused,
		"set -e; N=sales\nNODENAME=$N":             refused,
		"NODENAME=sales\nA=1; unset NODENAME":      refused,
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, shell), []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := NodeName(dir)
		if err != nil {
			got.Value = refused
		}
		if got.Value != want {
			t.Errorf("%q: got %q (%v), want %q", script, got.Value, err, want)
		}
	}
}
