package websession

import (
	"bytes"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"io"
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/login/remote"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// The topology has no password hash of a user from another backend. The cookie of such a user therefore
// holds the whole identity, encrypted with the cluster's session key:
//
//	"~" base64url(AES-GCM(end of the session 8 | session epoch 8 | deflate(login.Identity.Encode)))

const (
	outsideMark = "~"
	// maxCookie is the size of the largest value that every browser keeps, in bytes.
	maxCookie = 3900
)

var errTooLong = apitypes.Refused(
	"the user has too many scopes or tags for a browser's cookie: use wildcards in the scopes")

func sealer(key string) cipher.AEAD {
	secret := sha256.Sum256([]byte("outside session " + key))
	block, _ := aes.NewCipher(secret[:]) // Both calls fail only for other sizes.
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}

// newOutside returns the value of a cookie, and its end. A session ends with its token.
func newOutside(key string, id *login.Identity, epoch uint64, ends time.Time) (string, time.Time, error) {
	if !id.Expires.IsZero() && id.Expires.Before(ends) {
		ends = id.Expires
	}
	plain := bytes.NewBuffer(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(ends.Unix())), epoch))
	packer, _ := flate.NewWriter(plain, flate.BestCompression)
	_, _ = packer.Write(id.Encode()) // Writes to a buffer can't fail.
	_ = packer.Close()
	value := outsideMark + base64.RawURLEncoding.EncodeToString(sealer(key).Seal(nil, nil, plain.Bytes(), nil))
	if len(value) > maxCookie {
		return "", ends, errTooLong
	}
	return value, ends, nil
}

// outsideUser returns the user of such a cookie.
func (s *Sessions) outsideUser(r *http.Request, checker *login.Checker, key, value string) (*login.Identity, error) {
	sealed, ok := login.DecodeBase64(value)
	if !ok {
		return nil, errNoSession
	}
	plain, err := sealer(key).Open(nil, nil, sealed, nil)
	if err != nil || s.config.Clock.Date().Unix() >= int64(binary.BigEndian.Uint64(plain)) {
		return nil, errNoSession
	}
	text, err := io.ReadAll(flate.NewReader(bytes.NewReader(plain[16:])))
	if err != nil {
		return nil, err
	}
	id, err := checker.Resume(r.Context(), text, remote.Addr(r))
	if err == nil && !id.HasOwnRights() && binary.BigEndian.Uint64(plain[8:]) != s.Account(id.Name).epoch {
		return nil, errNoSession
	}
	return id, err
}
