package serve

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// howToMakeASecret is the hint for a secret that is too short.
const howToMakeASecret = "create one: openssl rand -hex 32 > FILE; give all brokers the same secret"

// clusterSecret returns the brokers' shared secret, from --cluster-secret or --cluster-secret-file.
func clusterSecret(c *cli.Context) (string, error) {
	secret, path := c.String("cluster-secret"), c.String("cluster-secret-file")
	switch {
	case path == "":
		return secret, nil
	case secret != "":
		return "", badFlag("cluster-secret", "--cluster-secret and --cluster-secret-file: give one of them")
	}
	secret, err := passwordFile("--cluster-secret-file", path)
	if err == nil && len(secret) < broker.MinClusterSecret {
		err = exit.Errorf(exit.Usage, howToMakeASecret,
			"--cluster-secret-file %s: the secret has %d characters, and needs %d: an eavesdropper could guess a shorter one",
			path, len(secret), broker.MinClusterSecret)
	}
	if err != nil {
		return "", setting.AboutFlag("cluster-secret-file", err)
	}
	return secret, nil
}

// passwordFile reads a password from the file at path. flag names the command-line flag that gave
// the path.
func passwordFile(flag, path string) (string, error) {
	file, err := files.OpenNamed(flag, path)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }()
	return files.ReadPassword(flag+" "+path, file)
}

// preferGiven resolves a conflict between the two secret flags. If the command line or the
// environment sets one flag and the configuration file sets the other, preferGiven clears the flag
// that the file set.
func (f configFile) preferGiven(c *cli.Context) error {
	ways := []string{"cluster-secret", "cluster-secret-file"}
	for i, way := range ways {
		_, inFile := f.lines[way]
		if _, both := f.lines[ways[1-i]]; inFile && !both && c.String(ways[1-i]) != "" {
			return c.Set(way, "")
		}
	}
	return nil
}

// localSecret creates the secret file of a local cluster if the file is missing. The cluster needs
// a secret because other users of this machine can reach the brokers' ports. localSecret returns the
// flags that point to the file, or nil if the user has supplied a secret.
func localSecret(data string, given []string) ([]string, error) {
	own := func(arg string) bool { return strings.HasPrefix(strings.TrimLeft(arg, "-"), "cluster-secret") }
	if slices.ContainsFunc(given, own) || os.Getenv("MIRRORMQ_CLUSTER_SECRET") != "" || os.Getenv("MIRRORMQ_CLUSTER_SECRET_FILE") != "" {
		return nil, nil
	}
	path := filepath.Join(data, "cluster-secret")
	flags := []string{"--cluster-secret-file", path}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return flags, err
	}
	if err := os.MkdirAll(data, 0o750); err != nil {
		return nil, err
	}
	secret := make([]byte, 32)
	rand.Read(secret) // never fails (crypto/rand)
	// Write atomically, because a partial secret would be used as if it were complete.
	return flags, files.WriteAtomically(path, func(file io.Writer) error {
		_, err := fmt.Fprintf(file, "%x\n", secret)
		return err
	})
}

// firstAdmin returns the credentials of the administrator that serve creates.
func firstAdmin(c *cli.Context) (name, password string, err error) {
	name, password = c.String("admin-user"), c.String("admin-password")
	path := c.String("admin-password-file")
	switch {
	case path == "":
		return name, password, nil
	case password != "":
		return "", "", badFlag("admin-password", "--admin-password and --admin-password-file: give one of them")
	}
	password, err = passwordFile("--admin-password-file", path)
	files.WarnOfBlanks(c, "--admin-password-file "+path, password)
	return name, password, setting.AboutFlag("admin-password-file", err)
}
