// The program of docs/how-to/http.md. tests/http/clients.py sends it requests.
#include <covey/covey.hpp>
#include <covey/http.hpp>

#include <iostream>

namespace http = covey::http;

// [types]
struct order {
    std::string item;
    int count = 0;
};

struct shop {
    std::size_t place(order added) {
        if (added.count < 1) throw std::invalid_argument("count must be positive");
        orders.push_back(std::move(added));
        return orders.size() - 1;
    }
    order find(std::size_t id) const {
        if (id >= orders.size()) throw http::status_error(404, "no such order");
        return orders[id];
    }
    std::vector<order> orders;
};
// [/types]

// [model]
struct sampling {
    int max_tokens = 2;
};

struct model {
    http::tensors infer(const http::tensors& inputs) const {
        std::vector<float> values = inputs[0].values<float>();
        for (float& each : values) each *= 2;
        return {{"y", inputs[0].shape, values}};
    }
    covey::stream<std::string> generate(std::string prompt, sampling options) const {
        for (int i = 0; i < options.max_tokens; ++i) co_yield prompt;
    }
};

http::routes model_routes(const covey::actor<model>& instance) {
    const http::model_info info{.name = "twice", .inputs = {{"x", "FP32", {-1, 2}}}, .outputs = {{"y", "FP32", {-1, 2}}}};
    http::routes routes;
    http::add_model<&model::infer>(routes, info, instance);
    http::add_generator<&model::generate>(routes, "parrot", instance);
    return routes;
}
// [/model]

covey::task<void> serve_both(covey::peer& self) {
    const std::string address = self.args().size() > 1 ? self.args()[1] : "127.0.0.1:8000";
    const std::string model_address = "127.0.0.1:0";
    // [ingress]
    const auto instance = co_await covey::spawn_actor<model>();
    const http::ingress all = co_await http::start_on_every_peer<model_routes>({.bind = model_address}, instance);
    // [/ingress]
    std::cout << "http://" << to_string(all.addresses().at(self.id())) << std::endl;

    // [routes]
    const auto store = co_await covey::spawn_actor<shop>();
    http::routes routes;
    routes.post<&shop::place>("/orders", store);
    routes.get<&shop::find>("/orders/{id}", store);
    routes.get("/hello?name", [](const std::optional<std::string>& name) { return "hello " + name.value_or("world"); });

    const http::server server = co_await http::start({.bind = address}, routes);
    std::cout << server.url() << std::endl;
    co_await server.wait();
    // [/routes]
}

int main(int argc, char** argv) { return covey::run(argc, argv, serve_both); }
