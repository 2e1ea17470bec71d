package backbone

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

// validateNATS checks the URLs of the external servers, and the files for the login.
func (c Config) validateNATS() error {
	urls, err := c.natsURLs()
	switch {
	case err != nil:
		return err
	case c.NATSCredentials != "" && c.NATSNKey != "":
		return fmt.Errorf("%w: give --nats-creds or --nats-nkey, not both", errConfig)
	case c.NATSNKey != "" && slices.ContainsFunc(urls, func(u url.URL) bool { return u.User != nil }):
		return fmt.Errorf("%w: give --nats-nkey or a login in the NATS URL, not both", errConfig)
	}
	_, err = c.natsLogin()
	return err
}

// natsLogin returns the options for a login with a file. Each login reads the file again, so a renewed one needs no
// restart. An error shows neither the content nor the path, which may be the secret itself by mistake.
func (c Config) natsLogin() ([]nats.Option, error) {
	switch {
	case c.NATSCredentials != "":
		if err := checkCredentials(c.NATSCredentials); err != nil {
			return nil, fmt.Errorf("%w: the file of --nats-creds %w", errConfig, err)
		}
		return []nats.Option{nats.UserCredentials(c.NATSCredentials)}, nil
	case c.NATSNKey != "":
		if _, err := readSeedFile(c.NATSNKey); err != nil {
			return nil, fmt.Errorf("%w: the file of --nats-nkey %w", errConfig, err)
		}
		option, err := nats.NkeyOptionFromSeed(c.NATSNKey)
		return []nats.Option{option}, err
	}
	return nil, nil
}

// checkCredentials checks that a file has a JWT and a seed. Without a JWT, nats.go would send the seed in its place.
func checkCredentials(path string) error {
	content, err := readSeedFile(path)
	if err != nil {
		return err
	}
	const jsonObject = "eyJ" // in base64
	token, err := nkeys.ParseDecoratedJWT(content)
	if err != nil || !strings.HasPrefix(token, jsonObject) || strings.ContainsAny(token, " \n") {
		return errors.New(`has no "BEGIN NATS USER JWT" before its seed: a seed alone belongs in --nats-nkey`)
	}
	return nil
}

// readSeedFile returns the content of a file that has a user's seed.
func readSeedFile(path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	if withPath := (*fs.PathError)(nil); errors.As(err, &withPath) {
		err = withPath.Err
	}
	if err != nil {
		return nil, fmt.Errorf("can't be read: %w", err)
	}
	if _, err := nkeys.ParseDecoratedUserNKey(content); err != nil {
		return nil, errors.New("has no valid NKey seed of a user, which begins with SU")
	}
	return content, nil
}
