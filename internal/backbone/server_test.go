package backbone

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestARouteOutlastsTheSilenceOfABusyPeer(t *testing.T) {
	for _, silence := range []time.Duration{time.Second, 1100 * time.Millisecond, time.Minute} {
		options, err := serverOptions(Config{Name: "b1", Listen: "127.0.0.1:0", Silence: silence}.withDefaults())
		testsupport.Must(t, err)
		want := busySilenceFactor * silence
		if got := options.Cluster.PingInterval * time.Duration(options.Cluster.MaxPingsOut); got < want {
			t.Errorf("with a silence of %v, a route closes if a pong takes %v; want at least %v", silence, got, want)
		}
		if got := options.Cluster.AuthTimeout; got < want.Seconds() {
			t.Errorf("with a silence of %v, a route's login may take %v s; want at least %v", silence, got, want)
		}
	}
}

func TestARunningServerPingsLessOftenWithMorePeers(t *testing.T) {
	e, err := startServer(Config{Name: "b1", Listen: "127.0.0.1:0"}.withDefaults(), newServerLogger(loggerOf(t), func(string) {}))
	testsupport.Must(t, err)
	defer e.stop()
	testsupport.Must(t, e.updatePings(26, 3*time.Second))
	if got := e.options.Cluster; got.PingInterval != 26*pingEveryPerPeer || got.MaxPingsOut != 1 {
		t.Errorf("the server pings every %v, with %d unanswered; want %v and 1", got.PingInterval, got.MaxPingsOut, 26*pingEveryPerPeer)
	}
}
