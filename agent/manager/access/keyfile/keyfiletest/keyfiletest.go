// Package keyfiletest has keys for the tests of what must not send them. None of them opens anything.
package keyfiletest

const (
	// Random is what `openssl rand -base64 32` prints.
	Random = "q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQq83vEjRWeJA="
	// Store is the file of an off-site store.
	Store = "key=" + Random + "\ndirectory=/mnt/backups\n"
	// Passphrase is a key for backups, as the manual creates it.
	Passphrase = "meshswarm-backup-" + Random
	// JoinToken is a join token.
	JoinToken = "SWMTKN-1-0123456789abcdefghij0123456789abcdefghij0123456789-0123456789abcdefghij01234"
)
