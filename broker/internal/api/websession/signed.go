package websession

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/login/remote"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// The cookie of a user of the topology has three parts:
//
//	base64url(name) "." end of the session in Unix seconds "." base64url(signature)
//
// The signature covers the user's password hash, tags and session epoch, so changing any of them ends the session.

func sign(key string, u *users.User, epoch uint64, ends int64) []byte {
	mac := hmac.New(sha256.New, []byte(key))
	signed := []any{"session", []byte(u.Name), ends, u.PasswordHash, u.Hashing, u.Tags}
	if epoch > 0 { // All brokers sign the epoch 0 by leaving it out.
		signed = append(signed, epoch)
	}
	text, _ := json.Marshal(signed) // Texts, bytes and numbers always have an encoding.
	mac.Write(text)
	return mac.Sum(nil)
}

// newSigned returns the value of a user's cookie.
func newSigned(key string, u *users.User, epoch uint64, ends time.Time) string {
	return signedValue(key, u, epoch, ends.Unix())
}

// signedValue returns the value of a cookie that is valid until the given Unix time.
func signedValue(key string, u *users.User, epoch uint64, ends int64) string {
	text := base64.RawURLEncoding.EncodeToString
	return text([]byte(u.Name)) + "." + strconv.FormatInt(ends, 10) + "." + text(sign(key, u, epoch, ends))
}

// signedUser returns the user of such a cookie.
func (s *Sessions) signedUser(r *http.Request, checker *login.Checker, key, value string) (*login.Identity, error) {
	if ways := checker.Ways(); !ways.Internal || !ways.Passwords {
		return nil, errNoSession
	}
	parts := strings.Split(value, ".")
	if len(parts) != 3 {
		return nil, errNoSession
	}
	name, ok := login.DecodeBase64(parts[0])
	ends, err := strconv.ParseInt(parts[1], 10, 64)
	if !ok || err != nil || s.config.Clock.Date().Unix() >= ends {
		return nil, errNoSession
	}
	a := s.Account(string(name))
	if a.user == nil {
		return nil, errNoSession
	}
	// Compare the whole value, so that a session has only one spelling.
	want := signedValue(key, a.user, a.epoch, ends)
	if !hmac.Equal([]byte(value), []byte(want)) || checker.Admit(a.name, remote.Addr(r)) != nil {
		return nil, errNoSession
	}
	return login.Internal(s.config.View, a.name), nil
}
