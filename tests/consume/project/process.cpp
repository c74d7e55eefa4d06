// Runs a command with covey::process, whose agent this project builds.
#include <covey/covey.hpp>
#include <covey/process.hpp>

int main() { return covey::sync_wait(covey::process::run(covey::command("echo", "ran"))).output == "ran\n" ? 0 : 1; }
