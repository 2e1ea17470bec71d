// Package seed gives a new cluster its first user and vhost. Every topology begins with the user guest and the
// vhost "/", and the broker's settings may replace both.
package seed
