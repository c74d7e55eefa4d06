// gRPC as the other side: unary calls over its asynchronous interface without generated code, one completion queue and one thread
// of ours a process. Where it is not installed, there is none.
#include <call/sides.hpp>

#ifdef COVEY_BENCH_GRPC

#include <support/report.hpp>

#include <grpcpp/generic/async_generic_service.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>

#include <unistd.h>

#include <chrono>
#include <memory>
#include <string>
#include <vector>

namespace bench {

namespace {

using clock = std::chrono::steady_clock;

double us_since(clock::time_point begin) { return std::chrono::duration<double, std::micro>(clock::now() - begin).count(); }

grpc::ByteBuffer bytes_of(std::size_t n) {
    const grpc::Slice slice(std::string(n, 'x'));
    return grpc::ByteBuffer(&slice, 1);
}

/// One call that the server waits for, reads, answers and ends.
class served {
public:
    served(grpc::AsyncGenericService& service, grpc::ServerCompletionQueue& queue) : m_service(service), m_queue(queue) {
        m_service.RequestCall(&m_context, &m_stream, &m_queue, &m_queue, this);
    }
    void go_on(bool ok) {
        switch (m_next) {
            case step::read:
                if (!ok) break;
                new served(m_service, m_queue);
                m_next = step::write;
                return m_stream.Read(&m_body, this);
            case step::write:
                if (!ok) break;
                m_next = step::end;
                return m_stream.WriteAndFinish(m_body, grpc::WriteOptions(), grpc::Status::OK, this);
            case step::end: break;
        }
        delete this;
    }

private:
    enum class step { read, write, end };

    grpc::AsyncGenericService& m_service;
    grpc::ServerCompletionQueue& m_queue;
    grpc::GenericServerContext m_context;
    grpc::GenericServerAsyncReaderWriter m_stream{&m_context};
    grpc::ByteBuffer m_body;
    step m_next = step::read;
};

/// One call at a time, again and again.
class calling {
public:
    calling(grpc::GenericStub& stub, grpc::CompletionQueue& queue, const grpc::ByteBuffer& body)
        : m_stub(stub), m_queue(queue), m_body(body) {}
    void begin() {
        m_context = std::make_unique<grpc::ClientContext>();
        m_begun = clock::now();
        m_call = m_stub.PrepareUnaryCall(m_context.get(), "/bench/echo", m_body, &m_queue);
        m_call->StartCall();
        m_call->Finish(&m_answer, &m_status, this);
    }
    double end() {
        require(m_status.ok() && m_answer.Length() == m_body.Length(), "an echo is what was sent");
        return us_since(m_begun);
    }

private:
    grpc::GenericStub& m_stub;
    grpc::CompletionQueue& m_queue;
    const grpc::ByteBuffer& m_body;
    std::unique_ptr<grpc::ClientContext> m_context;
    std::unique_ptr<grpc::GenericClientAsyncResponseReader> m_call;
    grpc::ByteBuffer m_answer;
    grpc::Status m_status;
    clock::time_point m_begun;
};

void serve(const work&, int ready) {
    grpc::AsyncGenericService service;
    grpc::ServerBuilder builder;
    int port = 0;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port);
    builder.RegisterAsyncGenericService(&service);
    const std::unique_ptr<grpc::ServerCompletionQueue> queue = builder.AddCompletionQueue();
    const std::unique_ptr<grpc::Server> server = builder.BuildAndStart();
    require(server != nullptr, "gRPC listens");
    for (int i = 0; i < 256; ++i) new served(service, *queue);
    const auto number = static_cast<unsigned short>(port);
    static_cast<void>(!write(ready, &number, sizeof number));
    void* tag = nullptr;
    bool ok = false;
    while (queue->Next(&tag, &ok)) static_cast<served*>(tag)->go_on(ok);
}

result measure(const work& how, unsigned short port) {
    grpc::ChannelArguments direct;  // neither a name server nor a proxy of the environment
    direct.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
    const auto channel = grpc::CreateCustomChannel("ipv4:127.0.0.1:" + std::to_string(port), grpc::InsecureChannelCredentials(), direct);
    require(channel->WaitForConnected(std::chrono::system_clock::now() + std::chrono::seconds(10)), "gRPC connects");
    grpc::GenericStub stub(channel);
    grpc::CompletionQueue queue;
    const grpc::ByteBuffer body = bytes_of(how.bytes);
    std::vector<std::unique_ptr<calling>> all;
    result out;
    samples us;
    const auto make = [&](unsigned rounds, bool is_measured) {
        unsigned begun = 0;
        for (; begun < how.outstanding && begun < rounds; ++begun) {
            if (all.size() <= begun) all.push_back(std::make_unique<calling>(stub, queue, body));
            all[begun]->begin();
        }
        void* tag = nullptr;
        bool ok = false;
        for (unsigned ended = 0; ended < rounds && queue.Next(&tag, &ok); ++ended) {
            calling& c = *static_cast<calling*>(tag);
            const double took = c.end();
            if (is_measured && how.outstanding == 1) us.add(took);
            if (begun++ < rounds) c.begin();
        }
    };
    make(how.rounds / 10 + how.outstanding, false);
    const double cpu = cpu_us();
    const auto begin = clock::now();
    make(how.rounds, true);
    out.per_second = how.rounds / us_since(begin) * 1e6;
    out.client_cpu_us = (cpu_us() - cpu) / how.rounds;
    out.p50_us = us.quantile(0.5);
    out.p99_us = us.quantile(0.99);
    return out;
}

}  // namespace

server serve_grpc() noexcept { return serve; }
client measure_grpc() noexcept { return measure; }

}  // namespace bench

#else

namespace bench {

server serve_grpc() noexcept { return nullptr; }
client measure_grpc() noexcept { return nullptr; }

}  // namespace bench

#endif
