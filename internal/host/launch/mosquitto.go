package launch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Mosquitto runs the MQTT broker mosquitto. It needs Config.MQTT, and can't form a cluster.
type Mosquitto struct{}

// Name implements Program.
func (Mosquitto) Name() string { return "mosquitto" }

func (Mosquitto) find() (string, error) {
	for _, name := range []string{"mosquitto", "/usr/sbin/mosquitto"} { // Only root has sbin in its PATH.
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%w: mosquitto (Debian: apt-get install mosquitto)", ErrAbsent)
}

func (Mosquitto) command(path string, c Config) (*exec.Cmd, error) {
	if !c.MQTT {
		return nil, errors.New("launch: mosquitto speaks only MQTT")
	}
	// The line "user root" keeps the caller's user, whichever that is.
	settings := fmt.Sprintf("listener %d 127.0.0.1\nallow_anonymous true\nuser root\n", c.mqttPort) + c.Settings
	file := filepath.Join(c.Dir, "mosquitto.conf")
	return exec.Command(path, "-c", file), os.WriteFile(file, []byte(settings), 0o644)
}

func (Mosquitto) ready(ctx context.Context, c Config) error { return listens(ctx, c.MQTTAddress()) }

func listens(ctx context.Context, address string) error {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return socket.Close()
}

func (Mosquitto) formed(context.Context, []Config) error { return nil }

func (Mosquitto) url(Config) string { return "" }

func (m Mosquitto) version(ctx context.Context) string {
	path, _ := m.find()                                      // Without a path, there is no output.
	help, _ := exec.CommandContext(ctx, path, "-h").Output() // It always exits with an error.
	line, _, _ := strings.Cut(string(help), "\n")
	return strings.Replace(line, " version", "", 1)
}

func (Mosquitto) cleanup(Config) {}
