# shellcheck shell=bash
# Publishes the images, and builds the Dockerfiles with a real builder.

current_version() {
  sed -n 's/^version: //p' "$REPOSITORY/charts/etcd-sync/Chart.yaml"
}

# Usage: publish_images kubeadm|k3s
publish_images() {
  on admin /test/push-system-images "$REGISTRY" "$1" >"$LAB/images.log" 2>&1 || fail "$(tail "$LAB/images.log")"
  manual_block README.md "make core-image" | grep -v '^make ' | run_on admin
  add_libraries "etcd-sync-core:$(current_version)" "etcd-sync-core:$(current_version)"
}

publish_earlier_release() {
  gather_earlier_release
  on admin scripts/publish --core "$REGISTRY/earlier" /shared/earlier/target/core
  add_libraries "earlier/etcd-sync-core:$(current_version)" "etcd-sync-core:$EARLIER_VERSION"
}

# Unlike released programs, debug builds need shared libraries.
# Usage: add_libraries IMAGE NEW_IMAGE
add_libraries() {
  run_on admin <<END
ldd target/core/*/etcd-sync | grep -oP '\s\K/\S+' | tar -chf /tmp/libraries.tar --files-from=-
crane append --base $REGISTRY/$1 --new_layer /tmp/libraries.tar --new_tag $REGISTRY/$2
END
}

# scripts/publish interprets the Dockerfiles itself. Its images must equal buildah's.
build_dockerfiles() {
  local dockerfile name built published
  on admin scripts/publish --core "$REGISTRY/script" target/core
  on admin scripts/publish "$REGISTRY/script" target/static
  for dockerfile in "$REPOSITORY"/Dockerfile*; do
    dockerfile="$(basename "$dockerfile")"
    name="${dockerfile/Dockerfile/etcd-sync}"
    name="${name/./-}:$(current_version)"
    on admin buildah --storage-driver vfs build --quiet --isolation chroot --file "$dockerfile" --tag "docker://$REGISTRY/buildah/$name" \
      --platform "linux/$(dpkg --print-architecture)" .
    built="$(describe_image "$REGISTRY/buildah/$name")"
    published="$(describe_image "$REGISTRY/script/$name")"
    [[ "$built" == *usr/local/bin/etcd-sync* ]] || fail "$name has no program: $built"
    diff <(echo "$built") <(echo "$published")
  done
}

# Prints an image's settings, and the mode, size and name of each file.
describe_image() {
  on admin crane config "$1" | jq --sort-keys '.config | {User, Cmd, Env}'
  on admin crane export "$1" - | tar -tv | awk '!/^d/ { print $1, $3, $6, $8 }' | sort
}
