// Package linkkeys reads the keys of a shovel's or an upstream's parameter, and reports the first that is invalid.
package linkkeys
