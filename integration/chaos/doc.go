// Package chaos tests that a stack under load rides out the faults of cheap machines: what has nowhere else to go is
// not restarted, no write is lost, status tells the truth, and nothing leaks.
package chaos
