package httpserver

import "testing"

func TestTheVhostOfALoginIsTheOneThatTheRouteServes(t *testing.T) {
	for path, want := range map[string]string{
		"queues": "", "queues/%2f/q": "/", "queues/detailed/": "", "queues/detailed/q": "detailed",
		"queues/quorum/q": "quorum", "queues/quorum/v/q/status": "v", "parameters/shovel": "", "parameters/shovel/v/s": "v",
		"shovels/v": "v", "shovels/vhost/v/s": "v", "federation-links/state/down": "", "users/v": "", "": "",
	} {
		if got := vhostInPath(path); got != want {
			t.Errorf("%s: got the vhost %q, want %q", path, got, want)
		}
	}
}
