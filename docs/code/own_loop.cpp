// The program of deployment.md that has its own event loop.
#include "expect.hpp"

#include <covey/asio.hpp>
#include <covey/covey.hpp>

#include <asio/co_spawn.hpp>
#include <asio/io_context.hpp>
#include <asio/use_awaitable.hpp>

// [hook]
int factor = 0;
int scale(int x) { return x * factor; }

void load(covey::peer& self) { factor = std::stoi(self.args().back()); }  // on every peer
// [/hook]

// [await]
asio::awaitable<int> handle(covey::peer& self, int request) {
    covey::task<int> call = covey::remote(covey::on(self.members().back().id()), covey::fn<scale>, request);
    co_return co_await covey::async_run(self, std::move(call), asio::use_awaitable);
}
// [/await]

void done(const std::exception_ptr& failure, int reply) { expect(failure == nullptr && reply == 42, "async_run and the start hook"); }

// [main]
int application(covey::peer& self) {  // an ordinary function, on the main thread of the main peer
    asio::io_context io;
    asio::co_spawn(io, handle(self, 2), done);
    io.run();
    return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, application, {.on_start = load}); }
// [/main]
