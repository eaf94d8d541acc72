//go:build tools

// Package tools pins etcd 3.6.11, whose Status call needs the root role. Only make soak runs it.
package tools

import (
	_ "go.etcd.io/etcd/etcdctl/v3"
	_ "go.etcd.io/etcd/etcdutl/v3"
	_ "go.etcd.io/etcd/server/v3"
)
