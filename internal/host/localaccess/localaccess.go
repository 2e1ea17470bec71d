// Package localaccess lets a user who can read a broker's data directory manage the broker without
// a password. At each start, the broker writes a file in that directory, with the URL of its HTTP API
// and a new token. The broker deletes the file when it stops. After a crash the file stays, and
// another program may listen on the API's port. So commands verify the listener's identity before
// they send a secret: see Access.Dial.
package localaccess

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// fileName is the file's name in the data directory. Only the owner may read the file.
const fileName = "local-access.json"

// Access holds the address and credentials of a local broker.
type Access struct {
	Broker string `json:"broker"` // its name
	PID    int    `json:"pid"`    // its process id
	API    string `json:"api"`    // its URL; "" if it serves no plain HTTP
	Token  string `json:"token"`
	// Key is the secret with which the broker proves its identity. The key is never sent.
	Key string `json:"key"`
	// Node is the name that RabbitMQ's configuration gives the broker, as it is written there, or "".
	Node string `json:"node,omitempty"`
}

// New returns an Access with a new token and key. http is the address of the HTTP
// listener, or nil.
func New(broker string, http net.Addr) *Access {
	return Access{Broker: broker, PID: os.Getpid(), Token: rand.Text(), Key: rand.Text()}.At(http)
}

// At returns a copy of a for another HTTP listener, which may be nil.
func (a Access) At(http net.Addr) *Access {
	a.API = ""
	if tcp, is := http.(*net.TCPAddr); is {
		at := *tcp
		if at.IP.IsUnspecified() {
			at.IP = net.IPv4(127, 0, 0, 1)
		}
		a.API = "http://" + at.String()
	}
	return &a
}

// Write stores the Access in a data directory, replacing any older file.
func (a *Access) Write(system files.System, data string) error {
	text, err := json.Marshal(a)
	if err != nil {
		return err
	}
	file, err := files.CreateTemp(system, data, fileName+".*") // CreateTemp uses mode 0600.
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	if err = cmp.Or(err, file.Close()); err == nil {
		err = system.Rename(file.Name(), filepath.Join(data, fileName))
	}
	if err != nil {
		_ = system.Remove(file.Name()) // A leftover temporary file is harmless.
	}
	return err
}

// Remove deletes the access file from a data directory, if the file exists.
func Remove(system files.System, data string) error {
	if err := system.Remove(filepath.Join(data, fileName)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// Read loads the Access from a data directory. It refuses a file that other users can write,
// because they could redirect passwords to their own server.
func Read(data string) (*Access, error) {
	path := filepath.Join(data, fileName)
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o022 != 0 {
		return nil, fmt.Errorf("%s is writable by other users", path)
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
