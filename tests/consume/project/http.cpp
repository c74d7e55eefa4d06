// Starts and stops a server of covey::http.
#include <covey/covey.hpp>
#include <covey/http.hpp>

int main() {
    covey::peer self(covey::peer_config{});
    covey::http::routes routes;
    routes.get("/double/{n}", [](int n) { return 2 * n; });
    const covey::http::server server = self.run(covey::http::start({.bind = "127.0.0.1:0"}, routes));
    self.run(server.stop());
    return server.address().port != 0 ? 0 : 1;
}
