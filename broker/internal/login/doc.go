// Package login decides who a client is and what it may do, for every protocol and for the HTTP API.
//
// A Checker asks a chain of backends, as RabbitMQ does. Each step of the chain has a backend that checks
// the credentials, and one that gives the rights. The backends are the topology's own users, OAuth 2
// tokens, an LDAP directory and an HTTP service. After a refusal the next step is asked. If no step
// accepts and one could not be asked, the login is unchecked, not wrong, so that the client retries.
//
// The result of a login is an Identity, which answers later questions about rights. A user of another
// backend never gets the rights of an internal user of the same name, unless the chain says so.
//
// The protocols that have SASL get a client's credentials from one function, SASL.Credentials.
//
// A page of another site gets in only with a password of its own (page.go).
//
// Before any backend is asked, an address that sends wrong passwords is slowed down (throttle.go). The
// answers of remote backends are shared and cached (remote.go).
package login
