// Package access decides what the user of one connection may do, and closes the connection when its login expires.
//
// The topology has the permissions of most users. A user with own rights gets them from the login instead: from a token,
// or from a remote backend such as LDAP.
//
// Checks run under the topology's lock, so a check that waited for a backend would hold up the whole broker. Therefore:
//
//  1. A check that lacks an answer records its question, and stops.
//  2. Checker.FirstRefusal releases the lock, asks the backend, and caches the answer.
//  3. It runs all checks again.
package access
