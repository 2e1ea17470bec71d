package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"time"
)

// MirrorMQ runs our own binary.
type MirrorMQ struct {
	// Binary is the path of the mirrormq program.
	Binary string
	// Label distinguishes builds in reports. The default is "mirrormq".
	Label string
	// HasSecret gives a cluster a secret, so that its brokers encrypt their traffic.
	HasSecret bool
}

// Name implements Program.
func (m MirrorMQ) Name() string { return cmp.Or(m.Label, "mirrormq") }

func (m MirrorMQ) find() (string, error) {
	path, err := exec.LookPath(m.Binary)
	if err != nil {
		return "", fmt.Errorf("%w: %w (build it with `make build`)", ErrAbsent, err)
	}
	return path, nil
}

func (m MirrorMQ) command(path string, c Config) (*exec.Cmd, error) {
	args := []string{
		"serve", "--name", cmp.Or(c.name, "b1"), "--data", c.DataDir(),
		"--amqp", fmt.Sprintf("127.0.0.1:%d", c.AMQPPort),
		"--http", fmt.Sprintf("127.0.0.1:%d", c.HTTPPort),
	}
	if len(c.members) > 0 {
		args = append(args, "--backbone", fmt.Sprintf("127.0.0.1:%d", c.peerPort), "--cluster", memberList(c.members))
		if m.HasSecret {
			args = append(args, "--cluster-secret", c.secret)
		}
	}
	if c.MQTT {
		args = append(args, "--mqtt", c.MQTTAddress())
	}
	if c.Stream {
		args = append(args, "--stream", c.StreamAddress())
	}
	cmd := exec.Command(path, Override(append(args, c.Args...)...)...)
	cmd.Env = append(cmd.Environ(), c.Env...)
	return cmd, nil
}

// ready asks /readyz, which answers 200 once clients are served.
func (m MirrorMQ) ready(ctx context.Context, c Config) error {
	return getOK(ctx, fmt.Sprintf("http://127.0.0.1:%d/readyz", c.HTTPPort))
}

// memberList returns the value of --cluster.
func memberList(members []member) string {
	list := make([]string, len(members))
	for i, m := range members {
		list[i] = fmt.Sprintf("%s=127.0.0.1:%d", m.name, m.peerPort)
	}
	return strings.Join(list, ",")
}

// formed has nothing to check, because a member reports that it is ready only once it reaches a
// majority.
func (m MirrorMQ) formed(context.Context, []Config) error { return nil }

func (m MirrorMQ) url(c Config) string { return c.amqpURL() }

// version returns "" unless the program responds like mirrormq. The user may have named the wrong
// program, so the method limits the program's run time and output.
func (m MirrorMQ) version(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, m.Binary, "version")
	var answer firstLine
	cmd.Stdout, cmd.WaitDelay = &answer, time.Second
	if err := cmd.Run(); err != nil || !strings.HasPrefix(answer.text, "mirrormq ") {
		return ""
	}
	return strings.TrimSpace(answer.text)
}

// firstLine collects output, and fails if the output is too long for a version line.
type firstLine struct{ text string }

func (f *firstLine) Write(p []byte) (int, error) {
	if len(f.text)+len(p) > 1024 {
		return 0, errors.New("launch: the output is too long for a version")
	}
	f.text += string(p)
	return len(p), nil
}

func (m MirrorMQ) cleanup(Config) {}

// getOK returns nil if a GET of url gets status 200 within a second.
func getOK(ctx context.Context, url string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	request.Close = true // a poll must not leave a connection behind
	request.SetBasicAuth("guest", "guest")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, response.Status)
	}
	return nil
}
