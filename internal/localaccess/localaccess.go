// Package localaccess lets whoever may read a broker's data directory manage the broker, without a password: the
// broker writes there, anew at each start, where its HTTP API is and a token for it. It deletes the file when it stops.
// A crash leaves the file behind, so commands ask the listener for a proof before they send a secret: see Access.Dial.
package localaccess

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
)

// fileName is in the data directory. Only its owner may read it.
const fileName = "local-access.json"

// Access is how to manage a broker of this machine.
type Access struct {
	Broker string `json:"broker"` // its name
	PID    int    `json:"pid"`    // its process, 0 for release 0.2.0
	API    string `json:"api"`    // its URL, "" if there is none without TLS
	Token  string `json:"token"`
	// Key is the secret with which the broker proves itself. It is never sent. Release 0.2.0 has none.
	Key string `json:"key"`
}

// New makes an access with a new token and key. http is where the broker listens, nil if it doesn't.
func New(broker string, http net.Addr) *Access {
	a := &Access{Broker: broker, PID: os.Getpid(), Token: rand.Text(), Key: rand.Text()}
	if tcp, is := http.(*net.TCPAddr); is {
		at := *tcp
		if at.IP.IsUnspecified() {
			at.IP = net.IPv4(127, 0, 0, 1)
		}
		a.API = "http://" + at.String()
	}
	return a
}

// Write puts the access into a data directory, in place of an older one.
func (a *Access) Write(data string) error {
	text, err := json.Marshal(a)
	if err != nil {
		return err
	}
	file, err := os.CreateTemp(data, fileName+".*") // With mode 600.
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	if closed := file.Close(); err == nil {
		err = closed
	}
	if err == nil {
		err = os.Rename(file.Name(), filepath.Join(data, fileName))
	}
	if err != nil {
		_ = os.Remove(file.Name()) // It is of no use, and harms nobody.
	}
	return err
}

// Remove deletes the access from a data directory, if there is one.
func Remove(data string) error {
	if err := os.Remove(filepath.Join(data, fileName)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// Read reads the access of the broker that has a data directory. It refuses a file that others may have written: they
// would be told passwords.
func Read(data string) (*Access, error) {
	path := filepath.Join(data, fileName)
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o022 != 0 {
		return nil, fmt.Errorf("%s: others may write it", path)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	a := &Access{}
	if err := json.Unmarshal(text, a); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return a, nil
}
