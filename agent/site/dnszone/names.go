package dnszone

import "strings"

func plain(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }
