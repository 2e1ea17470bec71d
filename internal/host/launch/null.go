package launch

import (
	"context"
	"fmt"
	"os/exec"
)

// Null runs the load generator's null broker, which stores no messages and can't form a cluster.
type Null struct {
	// Binary is the path of the mirrormq program.
	Binary string
}

// Name implements Program.
func (n Null) Name() string { return "null" }

func (n Null) find() (string, error) { return MirrorMQ{Binary: n.Binary}.find() }

func (n Null) command(path string, c Config) (*exec.Cmd, error) {
	return exec.Command(path, "bench", "peer", "null", "--amqp", fmt.Sprintf("127.0.0.1:%d", c.AMQPPort)), nil
}

func (n Null) ready(ctx context.Context, c Config) error { return greeted(ctx, c.AMQPPort) }

func (n Null) formed(context.Context, []Config) error { return nil }

func (n Null) url(c Config) string { return c.amqpURL() }

func (n Null) version(context.Context) string { return "" }

func (n Null) cleanup(Config) {}
