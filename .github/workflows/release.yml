# A tag such as v0.1.0 makes a draft release with the binaries and the chart, and pushes the image.
# The image needs the variables REGISTRY and IMAGE (its name below the registry), and the secrets REGISTRY_USER and
# REGISTRY_PASSWORD. Without the variable IMAGE it is only built.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  IMAGE: ${{ vars.IMAGE && format('{0}/{1}', vars.REGISTRY, vars.IMAGE) || 'tidegate' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - name: Compare the tag with the version
        run: deploy/package.sh version "${GITHUB_REF_NAME#v}"
      - run: rustup default 1.95
      - run: .ci/run test test-long

  build:
    needs: test
    strategy:
      matrix:
        include:
          - {runner: ubuntu-24.04, arch: amd64}
          - {runner: ubuntu-24.04-arm, arch: arm64}
    runs-on: ${{ matrix.runner }}
    env:
      TAG: ${{ github.ref_name }}-${{ matrix.arch }}
    steps:
      - uses: actions/checkout@v5
      - run: docker build --build-arg GUIDED=1 --tag "$IMAGE:${TAG#v}" .
      # The binary of the image runs on older systems than one that was built on the runner.
      - name: Pack the binary of the image
        run: |
          docker cp "$(docker create "$IMAGE:${TAG#v}"):/usr/local/bin/tidegate" tidegate
          deploy/package.sh archive ./tidegate release
      - uses: actions/upload-artifact@v4
        with:
          name: archive-${{ matrix.arch }}
          path: release
      - if: vars.IMAGE
        uses: docker/login-action@v3
        with:
          registry: ${{ vars.REGISTRY }}
          username: ${{ secrets.REGISTRY_USER }}
          password: ${{ secrets.REGISTRY_PASSWORD }}
      - if: vars.IMAGE
        run: docker push "$IMAGE:${TAG#v}"

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v4
        with:
          pattern: archive-*
          path: release
          merge-multiple: true
      - if: vars.IMAGE
        uses: docker/login-action@v3
        with:
          registry: ${{ vars.REGISTRY }}
          username: ${{ secrets.REGISTRY_USER }}
          password: ${{ secrets.REGISTRY_PASSWORD }}
      - if: vars.IMAGE
        name: Give both images one tag
        run: |
          image="$IMAGE:${GITHUB_REF_NAME#v}"
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Make the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          helm package deploy/helm/tidegate --destination release
          (cd release && sha256sum tidegate-* > SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" release/* --draft --verify-tag --notes "See CHANGELOG.md."
