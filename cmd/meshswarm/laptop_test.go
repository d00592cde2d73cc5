//go:build laptop

package main

var stubNode nodeFunc
