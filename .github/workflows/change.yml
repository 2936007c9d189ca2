name: change
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  build:
    uses: ./.github/workflows/make.yml
    with:
      arguments: archive
      cache: build
  test:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4]
    uses: ./.github/workflows/make.yml
    with:
      arguments: test-archive PART=${{ matrix.part }}/4
      cache: test-${{ matrix.part }}
