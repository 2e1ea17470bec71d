// Package websession owns the sessions of the web page: their cookies, and the key and the epochs in the
// topology that make a cookie valid. It knows no routes, and checks no password that a user has typed.
//
// No broker stores a session. A session is a cookie that every broker of the cluster can check:
//
//	session.go   starts, checks and ends sessions
//	signed.go    the cookie of a user of the topology, which is signed
//	outside.go   the cookie of a user from another backend, which is encrypted
//	sign_in.go   the short-lived cookie of a browser that visits the identity provider
//
// A session ends after 8 hours, or when its user signs out. Signing out raises the user's session epoch,
// which the cookie covers. Brokers of other releases check the same cookies, so their bytes must not change.
package websession
