package amqpcommands

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestProgressIsShownOnlyInTheForeground(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	publish := `"$0" publish --declare q x --count 10 --rate 10 --url ` + url
	for script, want := range map[string]bool{
		publish:                          true,
		"set -m; " + publish + " & wait": false,
		"setsid --wait " + publish:       false,
		"TERM=dumb " + publish:           false,
		publish + " 2>&1 | cat":          false,
	} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			text := clitest.OnTerminal(t, script, "")
			if drawn := strings.Contains(text, "0%"); drawn != want || !strings.Contains(text, "10 messages published") {
				t.Errorf("progress bar drawn = %t, want %t and a summary; output: %q", drawn, want, text)
			}
		})
	}
}

func TestConsumeShowsProgressUnlessMessagesReachTheTerminal(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	for rest, want := range map[string]bool{
		"> /dev/null":             true,
		"| cat | cat > /dev/null": true,
		"--exec 'echo done'":      true,
		"| cat":                   false,
		"":                        false,
	} {
		t.Run(rest, func(t *testing.T) {
			t.Parallel()
			c := clitest.Shell{URL: url}
			q := c.Queue(t)
			c.Run(t, "", "publish", q, "x").Want(t, exit.OK)
			text := clitest.OnTerminal(t, `"$0" consume --follow --count 2 --timeout 1s --url `+url+` "`+q+`" `+rest, "")
			if drawn := strings.Contains(text, "0%"); drawn != want {
				t.Errorf("progress bar drawn = %t, want %t; output: %q", drawn, want, text)
			}
		})
	}
}
