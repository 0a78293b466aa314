"""For the tests of other projects: a pytest plugin that gives each test a cloud of its own."""
