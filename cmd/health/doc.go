// Package health keeps the names that version 0.2 exported. New code uses internal/health.
package health
