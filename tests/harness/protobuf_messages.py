"""A class of Protobuf messages that needs no compiler."""

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory


def message_class(topic: str) -> type:
    """The class that `protoc` would generate."""
    fields = [
        {"name": name, "number": number, "type": kind, "label": "LABEL_OPTIONAL"}
        for name, number, kind in [("item", 1, "TYPE_STRING"), ("units", 2, "TYPE_INT32")]
    ]
    file = descriptor_pb2.FileDescriptorProto(
        name="order.proto", package=topic, syntax="proto3", message_type=[{"name": "Order", "field": fields}]
    )
    return message_factory.GetMessageClass(
        descriptor_pool.DescriptorPool().AddSerializedFile(file.SerializeToString()).message_types_by_name["Order"]
    )
