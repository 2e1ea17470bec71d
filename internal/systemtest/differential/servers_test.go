package differential

import (
	"context"
	"fmt"
	"os/exec"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// server is a running broker of either kind.
type server struct {
	*launch.Broker
	api         systemtest.API
	rabbitmqctl func(ctx context.Context, args ...string) *exec.Cmd
}

func startServers(t *testing.T) (theirs, ours *server) {
	rabbit, binary := peer.RabbitMQ(t), systemtest.Binary(t)
	if peer.Major() != "4" {
		testsupport.Impossible(t, "the scripts need RabbitMQ 4, which micromamba installs")
	}
	theirs = startServer(t, rabbit, "collect_statistics_interval = 500\n")
	theirs.rabbitmqctl = func(ctx context.Context, args ...string) *exec.Cmd {
		return rabbit.Tool(ctx, theirs.Config, "rabbitmqctl", args...)
	}
	ours = startServer(t, launch.MirrorMQ{Binary: binary}, "")
	ours.rabbitmqctl = func(ctx context.Context, args ...string) *exec.Cmd {
		command := exec.CommandContext(ctx, binary, append([]string{"rabbitmqctl"}, args...)...)
		command.Env = append(command.Environ(), fmt.Sprint("MIRRORMQ_API=http://guest:guest@127.0.0.1:", ours.Config.HTTPPort))
		return command
	}
	return theirs, ours
}

func startServer(t *testing.T, program launch.Program, settings string) *server {
	b := systemtest.Start(t, program, launch.Config{Dir: t.TempDir(), HTTP: true, Settings: settings})
	return &server{Broker: b, api: systemtest.API{URL: b.HTTPURL() + "/api/"}}
}

// addVhost adds a vhost for the duration of a test.
func (b *server) addVhost(t *testing.T, name string) {
	testsupport.Must(t, b.api.Call(t.Context(), "PUT", "vhosts/"+name, "{}", nil))
	t.Cleanup(func() { testsupport.Must(t, b.api.Call(context.Background(), "DELETE", "vhosts/"+name, nil, nil)) })
	all := map[string]string{"configure": ".*", "write": ".*", "read": ".*"}
	testsupport.Must(t, b.api.Call(t.Context(), "PUT", "permissions/"+name+"/guest", all, nil))
}

func (b *server) expectStatus(ctx context.Context, path string, want int) error {
	status, answer, err := b.api.Send(ctx, "GET", path, nil)
	if err == nil && status != want {
		err = fmt.Errorf("%s answers %s with %d %s, want %d", b.Program.Name(), path, status, answer, want)
	}
	return err
}
