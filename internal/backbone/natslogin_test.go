package backbone

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

type natsKey struct {
	nkeys.KeyPair
	public, seed string
}

func newNATSKey(t *testing.T, kind nkeys.PrefixByte) natsKey {
	pair, err := nkeys.CreatePair(kind)
	testsupport.Must(t, err)
	public, err := pair.PublicKey()
	testsupport.Must(t, err)
	seed, err := pair.Seed()
	testsupport.Must(t, err)
	return natsKey{pair, public, string(seed)}
}

func (k natsKey) sign(t *testing.T, claims jwt.Claims) string {
	token, err := claims.Encode(k)
	testsupport.Must(t, err)
	return token
}

// credentials returns the content of a credentials file for a user of this account.
func (k natsKey) credentials(t *testing.T, user natsKey) string {
	content, err := jwt.FormatUserConfig(k.sign(t, jwt.NewUserClaims(user.public)), []byte(user.seed))
	testsupport.Must(t, err)
	return string(content)
}

func fileWith(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "login")
	testsupport.Must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func TestBrokersLogInAtNATSWithACredentialsFile(t *testing.T) {
	t.Parallel()
	operator, account, user := newNATSKey(t, nkeys.PrefixByteOperator), newNATSKey(t, nkeys.PrefixByteAccount), newNATSKey(t, nkeys.PrefixByteUser)
	accounts := &server.MemAccResolver{}
	testsupport.Must(t, accounts.Store(account.public, operator.sign(t, jwt.NewAccountClaims(account.public))))
	s := newNATS(t, server.Options{TrustedKeys: []string{operator.public}, AccountResolver: accounts})
	path := fileWith(t, account.credentials(t, user))
	expectService(t, func(c *Config) { c.NATS, c.NATSCredentials = s.ClientURL(), path })
}

func TestBrokersLogInAtNATSWithAnNKey(t *testing.T) {
	t.Parallel()
	user, stranger := newNATSKey(t, nkeys.PrefixByteUser), newNATSKey(t, nkeys.PrefixByteUser)
	s := newNATS(t, server.Options{Nkeys: []*server.NkeyUser{{Nkey: user.public}}})
	path := fileWith(t, user.seed+"\n")
	expectService(t, func(c *Config) { c.NATS, c.NATSNKey = s.ClientURL(), path })

	_, err := newCluster(t, 0, nil).ask(Config{NATS: s.ClientURL(), NATSNKey: fileWith(t, stranger.seed)}, nil)
	testsupport.ExpectError(t, "Ask with an unknown NKey", err, ErrRefused)
}

func TestBadFilesForNATSAreRefusedWithoutShowingThem(t *testing.T) {
	t.Parallel()
	account, user := newNATSKey(t, nkeys.PrefixByteAccount), newNATSKey(t, nkeys.PrefixByteUser)
	token := account.sign(t, jwt.NewUserClaims(user.public))
	decoratedSeed, err := jwt.DecorateSeed([]byte(user.seed))
	testsupport.Must(t, err)
	const at = "127.0.0.1:1"
	for name, row := range map[string]struct{ url, creds, nkey, want string }{
		"a missing file":            {at, filepath.Join(t.TempDir(), "missing"), "", "--nats-creds can't be read"},
		"the seed as the path":      {at, "", user.seed, "--nats-nkey can't be read"},
		"an empty file":             {at, fileWith(t, ""), "", "no valid NKey seed"},
		"only a JWT":                {at, fileWith(t, token), "", "no valid NKey seed"},
		"only a seed":               {at, fileWith(t, user.seed), "", "belongs in --nats-nkey"},
		"only a seed, with borders": {at, fileWith(t, string(decoratedSeed)), "", "belongs in --nats-nkey"},
		"both, without borders":     {at, fileWith(t, token+"\n"+user.seed), "", "BEGIN NATS USER JWT"},
		"a damaged seed":            {at, "", fileWith(t, user.seed[:50]), "no valid NKey seed"},
		"an account's seed":         {at, "", fileWith(t, account.seed), "begins with SU"},
		"both files":                {at, fileWith(t, account.credentials(t, user)), fileWith(t, user.seed), "not both"},
		"an NKey and a password":    {"user:password@" + at, "", fileWith(t, user.seed), "not both"},
	} {
		err := Config{NATS: row.url, NATSCredentials: row.creds, NATSNKey: row.nkey}.ValidateLinks()
		if !errors.Is(err, errConfig) || !strings.Contains(err.Error(), row.want) || strings.Contains(err.Error(), user.seed[:20]) {
			t.Errorf("%s: got %v, want an ErrConfig that says %q, and shows no seed", name, err, row.want)
		}
	}
}
