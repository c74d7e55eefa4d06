// An HTTP service that returns the request's body: `serve_echo --port 8000`, then `curl -d hello localhost:8000/echo`.
#include <covey/covey.hpp>
#include <covey/http.hpp>
#include <covey/serve.hpp>

#include <iostream>

struct echo {
    covey::http::bytes reply(covey::http::bytes body) const { return body; }
};

covey::task<void> serve_echo(covey::peer& self) {
    const auto args = self.args();
    if (args.size() != 1 && (args.size() != 3 || args[1] != "--port")) throw std::invalid_argument("usage: serve_echo [--port N]");
    const std::string address = "127.0.0.1:" + (args.size() == 3 ? args[2] : "8000");

    const auto service = co_await covey::serve::deploy<echo>({.name = "echo", .max_concurrency = 1024});
    covey::http::routes routes;
    routes.get<&echo::reply>("/echo", service);
    routes.post<&echo::reply>("/echo", service, {.idempotent = true});
    const covey::http::server server = co_await covey::http::start({.bind = address}, routes);
    std::cout << "listening on " << server.url() << std::endl;
    co_await server.wait();
}

int main(int argc, char** argv) { return covey::run(argc, argv, &serve_echo); }
