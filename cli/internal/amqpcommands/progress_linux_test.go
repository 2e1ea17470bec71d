package amqpcommands

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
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
