// Prints what its last peer finds: the library's answer, the file data/note.txt, and the length of $TOKEN.
#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/peer.hpp>
#include <covey/run.hpp>

#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <string>

extern "C" int apps_answer();

std::string look() {
    std::string note = "nothing";
    std::ifstream("data/note.txt") >> note;
    const char* const token = std::getenv("TOKEN");
    return std::to_string(apps_answer()) + " " + note + " " + std::to_string(std::string(token != nullptr ? token : "").size());
}
template struct covey::expose<look>;

covey::task<void> probe(covey::peer& self) {
    const std::string found = co_await covey::remote(covey::on(self.members().back().id()), look);
    std::printf("found %s on %zu peers\n", found.c_str(), self.members().size());
}

int main(int argc, char** argv) { return covey::run(argc, argv, &probe); }
