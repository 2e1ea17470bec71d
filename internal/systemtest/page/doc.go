// Package page tests the operators' page. The run script tests it in a real browser, and the Go
// test measures its speed.
package page
