// Package trust tests certificates, tokens, access for users, and that secrets stay secret.
package trust
