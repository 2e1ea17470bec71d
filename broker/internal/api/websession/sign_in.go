package websession

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/login/remote"
)

// While a browser visits the identity provider, a cookie holds the two secrets of its login.SignIn:
//
//	state "." verifier

const (
	// CallbackPath is where the browser comes back. It is RabbitMQ's, so that the provider's list of redirect
	// URIs can stay as it is.
	CallbackPath = "/js/oidc-oauth/login-callback.html"

	signInCookie = "mirrormq-sign-in"
	// signInTime is how long the browser may stay at the provider.
	signInTime = 10 * time.Minute
)

// NewSignIn returns a sign-in with new secrets.
func NewSignIn(r *http.Request) login.SignIn {
	return signInOf(r, rand.Text(), rand.Text()+rand.Text())
}

// KeepSignIn stores a sign-in's secrets in the browser.
func KeepSignIn(w http.ResponseWriter, r *http.Request, signIn login.SignIn) {
	setSignInCookie(w, r, signIn.State+"."+signIn.Verifier, signInTime)
}

// TakeSignIn returns the sign-in that the provider answers with r, and deletes its cookie. It returns false
// if this browser has not begun that sign-in. The cookie then stays, so that another site can't cancel a sign-in.
func TakeSignIn(w http.ResponseWriter, r *http.Request) (login.SignIn, bool) {
	cookie, err := r.Cookie(signInCookie)
	if err != nil {
		return login.SignIn{}, false
	}
	state, verifier, _ := strings.Cut(cookie.Value, ".")
	if state == "" || subtle.ConstantTimeCompare([]byte(state), []byte(r.URL.Query().Get("state"))) == 0 {
		return login.SignIn{}, false
	}
	setSignInCookie(w, r, "", -signInTime)
	return signInOf(r, state, verifier), true
}

// signInOf completes a sign-in's secrets with the callback on the host that the browser has named.
func signInOf(r *http.Request, state, verifier string) login.SignIn {
	at := url.URL{Scheme: "http", Host: remote.Host(r), Path: remote.Prefix(r) + CallbackPath}
	if remote.OverHTTPS(r) {
		at.Scheme = "https"
	}
	return login.SignIn{State: state, Verifier: verifier, Callback: at.String()}
}

// setSignInCookie uses SameSite=Lax, because the browser comes back from another site.
func setSignInCookie(w http.ResponseWriter, r *http.Request, value string, lasts time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: signInCookie, Value: value, Path: remote.Prefix(r) + CallbackPath, MaxAge: int(lasts / time.Second),
		Secure: remote.OverHTTPS(r), HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
}
