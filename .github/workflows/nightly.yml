name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  areas:
    runs-on: ubuntu-24.04
    outputs:
      list: ${{ steps.areas.outputs.list }}
    steps:
      - uses: actions/checkout@v4
      - id: areas
        run: echo "list=$(make areas | jq --raw-input --null-input --compact-output '[inputs]')" >>"$GITHUB_OUTPUT"
  # Each subject has a job of its own, because all long tests together exceed a job's time limit.
  long:
    needs: areas
    strategy:
      fail-fast: false
      matrix:
        area: ${{ fromJSON(needs.areas.outputs.list) }}
    uses: ./.github/workflows/make.yml
    with:
      arguments: test-long AREA=${{ matrix.area }}
      cache: build
      read-only-cache: true
  others:
    strategy:
      fail-fast: false
      matrix:
        target: [test TEST_SEED=new, conformance, audit, fuzz]
    uses: ./.github/workflows/make.yml
    with:
      arguments: ${{ matrix.target }}
      cache: build
      read-only-cache: true
