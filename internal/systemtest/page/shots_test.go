package page

import (
	"flag"
	"os"
	"os/exec"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

var stay = flag.Duration("stay", 0, "keep the brokers of the screenshots running for this long afterwards")

// TestShootEveryView takes screenshots of the page for people to look at. It fails if a view scrolls
// sideways.
func TestShootEveryView(t *testing.T) {
	systemtest.Suite(t)
	broker := startScene(t).Brokers[0]
	t.Logf("the page is at %s", broker.HTTPURL())
	shots := browser(t, "shots", broker)
	shots.Stdout = os.Stdout
	if err := shots.Run(); err != nil {
		t.Error(err)
	}
	pass(t, *stay)
}

// browser returns the command that runs one of the page's scripts against a broker.
func browser(t *testing.T, script string, broker *launch.Broker) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "node", ".tests/"+script+".mjs")
	cmd.Dir, cmd.Env, cmd.Stderr = "../../../broker/internal/api/page/web", append(os.Environ(), "HTTP_URL="+broker.HTTPURL()), os.Stderr
	return cmd
}
