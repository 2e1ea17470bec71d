package command

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
)

func TestTheUsualWaysToAskForHelpAndVersion(t *testing.T) {
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"--version", "mirrormq " + broker.BuildVersion, exitOK},
		{"-v", "mirrormq " + broker.BuildVersion, exitOK},
		{"help", "COMMANDS:", exitOK},
		{"help queue declare", "mirrormq queue declare", exitOK},
		{"publish orders --help", "mirrormq publish orders --file", exitOK},
		{"publish --hepl", "did you mean --help?", exitUsage},
		{"publish -e x --exchange y z", "two names of one flag", exitUsage},
		{"declare queue --help", "create a queue", exitOK}, // An older name.
	} {
		var stdout, stderr strings.Builder
		code := run(t.Context(), append([]string{"mirrormq"}, strings.Fields(c.args)...), strings.NewReader(""), &stdout, &stderr)
		if said := stdout.String() + stderr.String(); code != c.code || !strings.Contains(said, c.want) {
			t.Errorf("%s: exit code %d, output %s; want %d and %q", c.args, code, said, c.code, c.want)
		}
	}
}

func TestClientsOfAllBrokersAreListed(t *testing.T) {
	at := func(name string) string {
		return fakeAPI(t, map[string]string{"/api/consumers": `[{"consumer_tag":"c","queue":{"name":"q","vhost":"/"},"prefetch_count":9,"ack_required":true,"active":true,` +
			`"channel_details":{"name":"` + name + ` (1)","node":"` + name + `","user":"guest"}}]`})
	}
	b1, b2 := at("b1"), at("b2")
	r := command(t, "", "consumer", "list", "--api", b1+","+b2+","+b1+",http://127.0.0.1:1").want(t, exitOK)
	r.wantOut(t, "BROKER  VHOST  QUEUE  TAG  CHANNEL  USER   PREFETCH  PROPERTIES\n"+
		"b1      /      q      c    b1 (1)   guest  9         acks\n"+
		"b2      /      q      c    b2 (1)   guest  9         acks\n")
	if r := command(t, "", "consumer", "list", "--json", "--api", b1); strings.Count(r.stdout, `"consumer_tag": "c"`) != 1 {
		t.Errorf("the JSON list is %s, want consumer c exactly once", r.stdout)
	}
}
