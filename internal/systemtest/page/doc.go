// Package page tests the operators' web page. The script named "run" tests the page in a real browser,
// and the Go test measures the page's speed.
package page
